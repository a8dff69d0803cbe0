//! The sender's side of a channel: chooses a receiver for each flow, and tries the next if one fails.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use codeco_protocol::api::{LossReason, ReceiverView, TrafficStatus, TrafficView};
use codeco_protocol::channels::{
    Answer, FlowKind, FlowRequest, Host, Opening, ServiceKey, Serving, Standing,
};
use codeco_protocol::ids::Identity;
use codeco_protocol::units::{Bytes, Micros};
use codeco_protocol::wire::WireError;
use codeco_transport::{read_frame, write_frame};
use tokio::net::TcpStream;

use super::border::{Bars, FORBIDDEN, Passage, Side, unless};
use super::line::{Flow, Line};
use super::receiving::{Receiver, Refused};
use super::route::{Endpoint, Locations, Route};
use super::{Channels, Dial, Loss, tcp};

/// The longest wait for a receiver. A `fence` receiver that moves has no copy for a moment.
const OPEN_DEADLINE: Duration = Duration::from_secs(15);
/// The longest wait for a receiver that starts from zero.
const WAKE_DEADLINE: Duration = Duration::from_secs(300);
/// The longest wait for a node that is not heard and has no line.
const UNHEARD_DEADLINE: Duration = Duration::from_secs(1);
/// The longest wait for the line to a ready receiver, while a farther one has its line already.
const NEARER_DEADLINE: Duration = Duration::from_millis(250);
/// Pause before receivers that have refused are asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Silence after which a flow that a node has not accepted yet goes to another.
const ABANDON_AFTER: Micros = Micros::from_secs(1);
/// Maximum number of nodes that one channel uses at a time.
const RECEIVERS_MAX: usize = 8;

/// An endpoint that a flow may go to.
struct Candidate {
    endpoint: Endpoint,
    host: Host,
    /// The reason why residency rules it out.
    exclusion: Option<String>,
    /// The reason for which it has lately refused on grounds of residency.
    refusal: Option<String>,
}

impl Candidate {
    fn reason_against(&self) -> Option<&String> {
        self.exclusion.as_ref().or(self.refusal.as_ref())
    }
}

/// Returns the reason against the first candidate, if residency bars them all.
fn reason_against_all(candidates: &[Candidate]) -> Option<String> {
    let reasons: Option<Vec<&String>> = candidates.iter().map(Candidate::reason_against).collect();
    reasons?.into_iter().next().cloned()
}

/// A flow that has reached a receiver.
pub(super) enum Reached {
    Here(Receiver),
    There(Flow, tcp::Stream),
}

/// The next step towards a receiver.
enum Choice {
    /// This endpoint is next. One on this node has no line.
    Try(Endpoint, Option<Arc<Line>>),
    /// A receiver may yet be reached.
    Wait,
    /// None can, for this reason.
    None(String),
}

impl Channels {
    /// Carries a sender's connection to its end. It is reset if no receiver can be reached.
    pub async fn carry_tcp(self: &Arc<Self>, route: &Route, connection: TcpStream) {
        let socket = tcp::Socket::new(connection);
        let _open = Arc::clone(&route.open);
        let Ok((reached, passage)) = self.reach(route, FlowKind::Tcp).await else { return };
        let cut = self.cut(route, &passage);
        match reached {
            Reached::Here(Receiver::Tcp(receiver)) => {
                let visit = self.inflows.visit(&passage.request.to);
                unless(cut, tcp::join(socket, receiver, [&route.tally.volume, visit.volume()])).await;
            }
            Reached::There(flow, stream) => {
                if let tcp::Ending::Lost(why) = tcp::carry(socket, &flow, stream, cut).await {
                    let detail = format!("a connection was reset, because its line has ended: {why}");
                    self.count_loss(route, Loss::connection(LossReason::Broken, detail));
                }
            }
            Reached::Here(Receiver::Udp(_)) => {}
        }
    }

    /// Waits until residency forbids an open flow, and reports that.
    pub(super) async fn cut(&self, route: &Route, passage: &Passage) {
        let why = self.until_forbidden(passage).await;
        self.count_loss(route, Loss::connection(LossReason::Forbidden, format!("ended a connection: {why}")));
    }

    /// Returns `true` if residency bars every receiver of a channel.
    fn is_forbidden(&self, route: &Route) -> bool {
        reason_against_all(&self.candidates(route)).is_some()
    }

    /// Opens a flow to a receiver. A failure is counted already.
    pub(super) async fn reach(
        self: &Arc<Self>,
        route: &Route,
        kind: FlowKind,
    ) -> Result<(Reached, Passage), Loss> {
        if route.backends.is_empty() {
            let loss = Loss::connection(LossReason::Refused, "a NetworkPolicy forbids the call");
            self.count_loss(route, loss.clone());
            return Err(loss);
        }
        let detail = format!("no node with a copy of {} answers", route.from.receiver(&route.outlet));
        let mut why = Loss::connection(LossReason::Unreachable, detail);
        let mut is_reported = false;
        let is_woken = AtomicBool::new(false);
        let deadline = async {
            tokio::time::sleep(OPEN_DEADLINE).await;
            if is_woken.load(Relaxed) {
                tokio::time::sleep(WAKE_DEADLINE - OPEN_DEADLINE).await;
            }
        };
        let reached = tokio::select! {
            reached = self.try_receivers(route, kind, &mut why, &mut is_reported, &is_woken) => reached,
            () = deadline => None,
        };
        if let Some(reached) = reached {
            *route.problem.lock() = None;
            self.health.note_success(route);
            return Ok(reached);
        }
        let is_forbidden = self.is_forbidden(route);
        if is_forbidden {
            why.reason = LossReason::Forbidden;
        } else if why.reason == LossReason::Refused {
            why.reason = reason_of_refusals(route.locations().filter_map(Locations::best));
        }
        self.health.note_failure(route, &why.detail);
        route.tally.add(&why);
        if !(is_forbidden && is_reported) {
            self.report_loss(route, &why);
        }
        *route.problem.lock() = Some(why.detail.clone());
        Err(why)
    }

    /// Tries the receivers in turn. `why` gets the latest reason for a failure. `is_reported` is set once an event
    /// says that the flow is forbidden, and `is_woken` once a lead has ordered the receiver's first copy.
    async fn try_receivers(
        self: &Arc<Self>,
        route: &Route,
        kind: FlowKind,
        why: &mut Loss,
        is_reported: &mut bool,
        is_woken: &AtomicBool,
    ) -> Option<(Reached, Passage)> {
        let began = Instant::now();
        let mut locations: Vec<_> = route.locations().map(Locations::subscribe).collect();
        let mut dialled = self.dialled.subscribe();
        let mut tried = BTreeSet::new();
        // The lead that wakes the receiver. One cluster is enough, so no other is asked unless it has a ready copy.
        let mut waker: Option<Identity> = None;
        loop {
            let (endpoint, line) = match self.choose(route, &tried, waker.as_ref(), began.elapsed(), why) {
                Choice::Try(endpoint, line) => (endpoint, line),
                // The next lead of that cluster, or another cluster, may still wake it.
                Choice::None(_) if waker.take().is_some() => continue,
                Choice::None(reason) => {
                    *why = Loss::connection(LossReason::Unreachable, reason);
                    return None;
                }
                Choice::Wait => {
                    // The pause grows, so that many waiting connections do not flood a receiver that starts.
                    tokio::select! {
                        () = Locations::any_change(&mut locations) => tried.retain(|_| waker.is_none()),
                        _ = dialled.changed() => {}
                        () = tokio::time::sleep(RETRY_PAUSE.max(began.elapsed() / 8)) => tried.clear(),
                    }
                    continue;
                }
            };
            let backend = &route.backends[endpoint.backend];
            let request = route.request(backend, kind);
            let attempt = if let Some(line) = &line {
                self.open(line, route, &request).await
            } else {
                self.connect_here(&request, route.side())
                    .await
                    .map(|(it, passage)| (Reached::Here(it), passage))
            };
            match attempt {
                Ok(reached) => {
                    backend.refusals.forget(endpoint.node);
                    return Some(reached);
                }
                Err(Refused::Forbidden(reason)) => {
                    backend.refusals.note(endpoint.node, reason.clone(), self.law());
                    // The flow waits on for a permitted receiver, but its owner learns at once why it hangs.
                    if !*is_reported && self.is_forbidden(route) {
                        self.report(
                            FORBIDDEN,
                            &route.from,
                            &format!("channel {}: {reason}", route.outlet.name),
                        );
                        *is_reported = true;
                    }
                    *why = Loss::connection(LossReason::Refused, reason);
                }
                Err(Refused::Waking) => {
                    let detail = format!("{} was woken from zero, and no copy got ready in time", request.to);
                    *why = Loss::connection(LossReason::NoReceiver, detail);
                    is_woken.store(true, Relaxed);
                    waker = Some(
                        line.as_ref().map_or(&self.shared_state().own, |line| line.trunk.peer()).clone(),
                    );
                    // It is not shunned, or the next connection would wake another cluster.
                    tried.insert(endpoint);
                    continue;
                }
                Err(Refused::Otherwise(reason)) => *why = Loss::connection(LossReason::Refused, reason),
            }
            tried.insert(endpoint);
            route.shunned().insert(endpoint, Instant::now());
        }
    }

    /// Returns the nodes to use: those that residency permits first, then ready ones, then the nearer. Each sender
    /// prefers others among equals.
    fn candidates(&self, route: &Route) -> Vec<Candidate> {
        let mut candidates = Vec::new();
        for (position, backend) in route.backends.iter().enumerate() {
            let bars = Bars::new(
                self.law(),
                route.from.clone(),
                backend.key.clone(),
                &route.bound,
                &backend.refusals,
            );
            let hosts = backend.locations.hosts();
            let mut hosts: Vec<&Host> =
                hosts.iter().filter(|host| host.serving != Serving::Stopping).collect();
            hosts.sort_by_cached_key(|host| {
                let barred = (bars.exclusion(host).is_some(), bars.refusal(host).is_some());
                (barred, self.rank(route, host), host.agent.identity.id.0 ^ self.shared_state().own.id.0)
            });
            // A Service address may mean one replica, and lists of nodes do not say which has it.
            if route.address.is_none() {
                hosts.truncate(RECEIVERS_MAX);
            }
            candidates.extend(hosts.into_iter().map(|host| Candidate {
                endpoint: Endpoint { backend: position, node: host.agent.identity.id },
                host: host.clone(),
                exclusion: bars.exclusion(host).map(|why| why.to_string()),
                refusal: bars.refusal(host),
            }));
        }
        candidates
            .sort_by_key(|it| (it.exclusion.is_some(), it.refusal.is_some(), self.rank(route, &it.host)));
        candidates
    }

    /// A channel prefers this node. A Service balances over the whole cluster, as kube-proxy does.
    fn rank(&self, route: &Route, host: &Host) -> (Serving, bool, bool) {
        let (own, identity) = (&self.shared_state().own, &host.agent.identity);
        (host.serving, identity.cluster() != own.cluster(), route.address.is_none() && identity != own)
    }

    fn choose(
        self: &Arc<Self>,
        route: &Route,
        tried: &BTreeSet<Endpoint>,
        waker: Option<&Identity>,
        waited: Duration,
        why: &mut Loss,
    ) -> Choice {
        let (mut candidates, shunned) = (self.candidates(route), route.shunned().clone());
        if let Some(waker) =
            waker.filter(|it| candidates.iter().any(|candidate| candidate.endpoint.node == it.id))
        {
            candidates.retain(|Candidate { host, .. }| {
                host.serving == Serving::Ready || host.agent.identity.cluster() == waker.cluster()
            });
        }
        if candidates.is_empty() {
            let detail = format!("no copy of {} is known", route.from.receiver(&route.outlet));
            *why = Loss::connection(LossReason::NoReceiver, detail);
            return Choice::Wait;
        }
        // Each usable node with its rank and its line; this node has none.
        let (mut usable, mut down) = (Vec::new(), Vec::new());
        // The ranks of the nodes whose lines are worth waiting for.
        let mut awaited = Vec::new();
        for Candidate { endpoint, host, exclusion, refusal } in &candidates {
            if let Some(why) = exclusion {
                down.push(format!("{}: {why}", host.agent.name));
                continue;
            }
            let rank = (refusal.is_some(), shunned.contains_key(endpoint), self.rank(route, host));
            // No line is dialled to a node that would not be chosen.
            if tried.contains(endpoint) || usable.iter().any(|(best, _, _)| *best < rank) {
                continue;
            }
            if usable.len() + awaited.len() >= RECEIVERS_MAX * route.backends.len() {
                break;
            }
            if endpoint.node == self.shared_state().own.id {
                usable.push((rank, *endpoint, None));
                continue;
            }
            match self.line_to(&host.agent, route.reservation()) {
                Dial::Done(line) if line.is_usable() => usable.push((rank, *endpoint, Some(line))),
                Dial::Done(line) if line.is_down() => {
                    down.push(format!("{} does not answer", host.agent.name));
                }
                Dial::Failed(why) => down.push(format!("{}: {why}", host.agent.name)),
                Dial::Pending if host.serving == Serving::Unheard && waited >= UNHEARD_DEADLINE => {
                    down.push(format!("{} is unreachable", host.agent.name));
                }
                Dial::Pending if host.serving == Serving::Ready && waited < NEARER_DEADLINE => {
                    awaited.push(rank);
                }
                Dial::Done(_) | Dial::Pending => {}
            }
        }
        let Some(best) = usable.iter().map(|(rank, ..)| *rank).min() else {
            return if down.len() == candidates.len() { Choice::None(down.join("; ")) } else { Choice::Wait };
        };
        // A flow stays with its receiver, so it must not go to a far one for want of a handshake.
        if awaited.iter().any(|rank| *rank < best) {
            return Choice::Wait;
        }
        // Among equals, flows go in turn to those that are not much farther than the nearest.
        let distance = |line: &Option<Arc<Line>>| line.as_ref()?.trunk.status().round_trip;
        usable.retain(|(rank, ..)| *rank == best);
        let nearest = usable.iter().filter_map(|(.., line)| distance(line)).min().unwrap_or_default();
        usable.retain(|(.., line)| {
            distance(line).is_none_or(|it| it <= nearest + nearest + Micros::from_millis(5))
        });
        let turn = route.turn.fetch_add(1, Relaxed) % usable.len();
        let (_, endpoint, line) = usable.swap_remove(turn);
        Choice::Try(endpoint, line)
    }

    /// Returns the state and the counts of a channel.
    #[must_use]
    pub fn view(&self, route: &Route) -> TrafficView {
        let candidates = self.candidates(route);
        let receiver = |candidate: &Candidate| {
            let view = self.receiver_view(&candidate.host, route.reservation());
            if candidate.reason_against().is_some() {
                ReceiverView { status: TrafficStatus::Down, ..view }
            } else {
                view
            }
        };
        let receivers: Vec<_> = candidates.iter().take(RECEIVERS_MAX).map(receiver).collect();
        let ServiceKey { namespace, app, service } = route.from.clone();
        route.counts().put_into(TrafficView {
            namespace,
            app,
            name: route.outlet.name.clone(),
            from: service,
            node: self.member.full_name(),
            to: format!("{}:{}", route.from.receiver(&route.outlet), route.outlet.port),
            assured: route.outlet.rate,
            status: receivers.iter().map(|it| it.status).min().unwrap_or(TrafficStatus::NoReceiver),
            receivers,
            private: false,
            connections: Arc::strong_count(&route.open) as u64 - 1,
            failed: 0,
            refused: 0,
            dropped: 0,
            losses: Vec::new(),
            sent: Bytes(0),
            received: Bytes(0),
            problem: route.problem.lock().clone(),
            forbidden: reason_against_all(&candidates),
        })
    }

    /// Asks the node at the other end of `line` for a flow. No byte is sent before both agents agree, so a failure is
    /// harmless.
    async fn open(
        &self,
        line: &Arc<Line>,
        route: &Route,
        request: &FlowRequest,
    ) -> Result<(Reached, Passage), Refused> {
        let flow = line.enter(Some(Arc::clone(&route.tally.volume)));
        line.state().reserved = route.reservation().zip(request.rate);
        let admit = |standing: Standing| {
            let receiver = Side::There(line.trunk.peer().clone(), standing);
            let passage = Passage { request: request.clone(), sender: route.side(), receiver };
            self.check(&passage).map(|()| passage).map_err(|why| Refused::Forbidden(why.to_string()))
        };
        let exchange = async {
            let law = self.law();
            let opening = if let Some(address) = &request.address {
                Opening::ServiceFlow(request.clone(), address.clone(), law.standing(&route.bound))
            } else if request.kind == FlowKind::Udp {
                Opening::StatedFlow(request.clone(), law.standing(&route.bound))
            } else {
                let standing = law.concerns(&route.bound).then(|| law.standing(&route.bound));
                if standing.is_none() {
                    admit(Standing::default())?;
                }
                Opening::FlowOfRecords(request.clone(), standing)
            };
            let unanswered = if request.address.is_some() {
                "its agent is older than 0.4.0, and takes no calls to Services"
            } else {
                "it gave no answer"
            };
            let (answer, stream) = ask(line, &opening).await?.ok_or_else(|| unanswered.to_owned())?;
            let passage = match answer {
                Answer::Accepted => admit(Standing::default()),
                Answer::AcceptedBy(standing) => admit(standing),
                Answer::Forbidden(why) => Err(Refused::Forbidden(why)),
                Answer::Waking => Err(Refused::Waking),
                Answer::Refused(why) => Err(why.into()),
                Answer::Train(_) => Err("it gave the answer to another request".to_owned().into()),
            };
            passage.map(|passage| (Reached::There(flow, stream), passage))
        };
        let silence = async {
            while line.silence() < ABANDON_AFTER {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        };
        let result = tokio::select! {
            result = exchange => result,
            () = silence => Err("it does not answer".to_owned().into()),
        };
        let name = || line.state().agent.as_ref().map_or_default(|agent| agent.name.clone());
        result.map_err(|refused| match refused {
            Refused::Otherwise(why) => format!("{}: {why}", name()).into(),
            other @ (Refused::Forbidden(_) | Refused::Waking) => other,
        })
    }
}

/// Returns the reason to count for a flow that nodes in these `states` have refused. Their answers are only words.
fn reason_of_refusals(states: impl IntoIterator<Item = Serving>) -> LossReason {
    match states.into_iter().min() {
        Some(Serving::Ready | Serving::Unheard) => LossReason::Refused,
        Some(Serving::Unready | Serving::Stopping) | None => LossReason::NoReceiver,
    }
}

/// Opens a stream with `opening`. Returns `None` if the other agent ends it unanswered, as it does one that it
/// cannot read.
async fn ask(line: &Line, opening: &Opening) -> Result<Option<(Answer, tcp::Stream)>, String> {
    let (mut send, mut receive) = line.trunk.quic().open_bi().await.map_err(|e| e.to_string())?;
    write_frame(&mut send, opening, OPEN_DEADLINE).await.map_err(|e| e.to_string())?;
    match read_frame(&mut receive, OPEN_DEADLINE).await {
        Ok(answer) => Ok(Some((answer, tcp::Stream { send, receive, form: tcp::Form::Records }))),
        Err(WireError::Ended { .. }) => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn route_is_forbidden_only_if_every_candidate_is_barred() {
        let host = super::super::border::tests::host("ohio", 1);
        let endpoint = Endpoint { backend: 0, node: host.agent.identity.id };
        let candidates = [Some("in us".to_owned()), None].map(|exclusion| Candidate {
            endpoint,
            host: host.clone(),
            exclusion,
            refusal: None,
        });
        assert_eq!(reason_against_all(&candidates), None);
        assert_eq!(reason_against_all(&candidates[..1]).as_deref(), Some("in us"));
    }

    #[test]
    fn refusal_counts_as_a_lack_of_receivers_while_no_copy_is_ready() {
        assert_eq!(reason_of_refusals([Serving::Unready, Serving::Stopping]), LossReason::NoReceiver);
        assert_eq!(reason_of_refusals([Serving::Unready, Serving::Ready]), LossReason::Refused);
        assert_eq!(reason_of_refusals([Serving::Unheard]), LossReason::Refused);
    }
}
