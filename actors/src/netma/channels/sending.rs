//! The sender's side of a channel: chooses a receiver for each flow, and tries the next if one fails.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use codeco_protocol::api::{LossReason, ReceiverView, TrafficStatus, TrafficView};
use codeco_protocol::channels::{
    Answer, FlowKind, FlowRequest, Host, Opening, Outlet, ServiceKey, Serving, Standing,
};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::sources::residency::CopyBound;
use codeco_protocol::units::{Bytes, Micros};
use codeco_protocol::wire::WireError;
use codeco_transport::{read_frame, write_frame};
use parking_lot::Mutex;
use tokio::net::TcpStream;

use super::border::{Bars, FORBIDDEN, Passage, Refusals, Side, unless};
use super::finder::{Hosts, Reach, watch_hosts};
use super::line::{Flow, Line, Reservation};
use super::receiving::{Receiver, Refused};
use super::tally::Tally;
use super::{Channels, Dial, Loss, tcp, udp};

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
/// Time for which a receiver that has refused is tried after all others.
const SHUNNED_FOR: Duration = Duration::from_secs(1);
/// Silence after which a flow that a node has not accepted yet goes to another.
const ABANDON_AFTER: Micros = Micros::from_secs(1);
/// Maximum number of nodes that one channel uses at a time.
const RECEIVERS_MAX: usize = 8;

/// A channel that begins on this node.
#[derive(Debug)]
pub struct Route {
    /// The sender.
    pub from: ServiceKey,
    /// The channel.
    pub outlet: Outlet,
    /// The bound of the sender's copies. Copies that differ in it, as in a rollout, have a route each.
    pub bound: CopyBound,
    /// The nodes of the receiver.
    hosts: Hosts,
    pub(super) tally: Arc<Tally>,
    refusals: Refusals,
    turn: AtomicUsize,
    /// The nodes that have refused lately.
    shunned: Mutex<BTreeMap<MemberId, Instant>>,
    pub(super) problem: Mutex<Option<String>>,
    /// Each open flow holds a clone.
    pub(super) open: Arc<()>,
}

impl Route {
    /// Returns `true` if a receiver is known in another cluster than that of `own`.
    #[must_use]
    pub fn leaves_cluster_of(&self, own: &Identity) -> bool {
        let hosts = self.hosts.borrow();
        hosts.iter().flat_map(|hosts| hosts.iter()).any(|host| host.agent.identity.cluster() != own.cluster())
    }

    fn request(&self, kind: FlowKind) -> FlowRequest {
        let Outlet { port, rate, .. } = self.outlet;
        FlowRequest { kind, from: self.from.clone(), to: self.from.receiver(&self.outlet), port, rate }
    }

    fn side(&self) -> Side {
        Side::Here(BTreeSet::from([self.bound.clone()]))
    }

    /// A channel with a reservation has lines of its own, so it never waits behind other traffic.
    fn reservation(&self) -> Option<Reservation> {
        self.outlet.rate.map(|_| (self.from.clone(), self.from.receiver(&self.outlet), self.outlet.port))
    }

    fn shunned(&self) -> parking_lot::MutexGuard<'_, BTreeMap<MemberId, Instant>> {
        let mut shunned = self.shunned.lock();
        shunned.retain(|_, since| since.elapsed() < SHUNNED_FOR);
        shunned
    }
}

/// A flow that has reached a receiver.
pub(super) enum Reached {
    Here(Receiver),
    There(Flow, tcp::Stream),
}

/// The next step towards a receiver.
enum Choice {
    Here,
    There(Arc<Line>),
    /// A receiver may yet be reached.
    Wait,
    /// None can, for this reason.
    None(String),
}

impl Channels {
    /// Begins to follow the receivers of a channel of `from`.
    #[must_use]
    pub fn route(&self, from: ServiceKey, outlet: Outlet, bound: CopyBound) -> Route {
        Route {
            hosts: watch_hosts(self.shared_state(), from.receiver(&outlet), Reach::Fleet),
            tally: self.tallies.of(&from, &outlet.name),
            from,
            outlet,
            bound,
            refusals: Refusals::default(),
            turn: 0.into(),
            shunned: Mutex::default(),
            problem: Mutex::default(),
            open: Arc::default(),
        }
    }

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

    fn bars(&self, route: &Route) -> Bars {
        let receiver = route.from.receiver(&route.outlet);
        Bars::new(self.law(), route.from.clone(), receiver, &route.bound, &route.refusals)
    }

    /// Returns `true` if residency bars every receiver of a channel.
    fn is_forbidden(&self, route: &Route) -> bool {
        let bars = self.bars(route);
        bars.reason_against_all(&self.candidates(route, &bars)).is_some()
    }

    /// Opens a flow to a receiver. A failure is counted already.
    pub(super) async fn reach(
        self: &Arc<Self>,
        route: &Route,
        kind: FlowKind,
    ) -> Result<(Reached, Passage), Loss> {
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
            return Ok(reached);
        }
        let is_forbidden = self.is_forbidden(route);
        if is_forbidden {
            why.reason = LossReason::Forbidden;
        } else if why.reason == LossReason::Refused {
            let hosts = route.hosts.borrow().clone().unwrap_or_default();
            why.reason = reason_of_refusals(hosts.iter().map(|host| host.serving));
        }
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
        let (request, began) = (route.request(kind), Instant::now());
        let (mut hosts, mut dialled) = (route.hosts.clone(), self.dialled.subscribe());
        let mut tried = BTreeSet::new();
        // The lead that wakes the receiver. One cluster is enough, so no other is asked unless it has a ready copy.
        let mut waker: Option<Identity> = None;
        loop {
            let (peer, attempt) = match self.choose(route, &tried, waker.as_ref(), began.elapsed(), why) {
                Choice::Here => {
                    let connected = self.connect_here(&request, route.side()).await;
                    (
                        self.shared_state().own.clone(),
                        connected.map(|(it, passage)| (Reached::Here(it), passage)),
                    )
                }
                Choice::There(line) => (line.trunk.peer().clone(), self.open(&line, route, &request).await),
                // The next lead of that cluster, or another cluster, may still wake it.
                Choice::None(_) if waker.take().is_some() => continue,
                Choice::None(reason) => {
                    *why = Loss::connection(LossReason::Unreachable, reason);
                    return None;
                }
                Choice::Wait => {
                    // The pause grows, so that many waiting connections do not flood a receiver that starts.
                    tokio::select! {
                        _ = hosts.changed() => tried.retain(|_| waker.is_none()),
                        _ = dialled.changed() => {}
                        () = tokio::time::sleep(RETRY_PAUSE.max(began.elapsed() / 8)) => tried.clear(),
                    }
                    continue;
                }
            };
            let node = peer.id;
            match attempt {
                Ok(reached) => {
                    route.refusals.forget(node);
                    return Some(reached);
                }
                Err(Refused::Forbidden(reason)) => {
                    route.refusals.note(node, reason.clone(), self.law());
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
                    waker = Some(peer);
                    // It is not shunned, or the next connection would wake another cluster.
                    tried.insert(node);
                    continue;
                }
                Err(Refused::Otherwise(reason)) => *why = Loss::connection(LossReason::Refused, reason),
            }
            tried.insert(node);
            route.shunned().insert(node, Instant::now());
        }
    }

    /// Returns the nodes to use: those that residency permits first, then ready ones, then the nearer. Each sender
    /// prefers others among equals.
    fn candidates(&self, route: &Route, bars: &Bars) -> Vec<Host> {
        let own = &self.shared_state().own;
        let hosts = route.hosts.borrow().clone().unwrap_or_default();
        let mut hosts: Vec<&Host> = hosts.iter().filter(|host| host.serving != Serving::Stopping).collect();
        hosts.sort_by_cached_key(|host| {
            let barred = (bars.exclusion(host).is_some(), bars.has_refused(host));
            (barred, self.rank(host), host.agent.identity.id.0 ^ own.id.0)
        });
        hosts.into_iter().take(RECEIVERS_MAX).cloned().collect()
    }

    fn rank(&self, host: &Host) -> (Serving, bool, bool) {
        let (own, identity) = (&self.shared_state().own, &host.agent.identity);
        (host.serving, identity.cluster() != own.cluster(), identity != own)
    }

    fn choose(
        self: &Arc<Self>,
        route: &Route,
        tried: &BTreeSet<MemberId>,
        waker: Option<&Identity>,
        waited: Duration,
        why: &mut Loss,
    ) -> Choice {
        let bars = self.bars(route);
        let (mut candidates, shunned) = (self.candidates(route, &bars), route.shunned().clone());
        if let Some(waker) = waker.filter(|it| candidates.iter().any(|host| host.agent.identity == **it)) {
            candidates.retain(|host| {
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
        for host in &candidates {
            let id = host.agent.identity.id;
            if let Some(why) = bars.exclusion(host) {
                down.push(format!("{}: {why}", host.agent.name));
                continue;
            }
            let rank = (bars.has_refused(host), shunned.contains_key(&id), self.rank(host));
            // No line is dialled to a node that would not be chosen.
            if tried.contains(&id) || usable.iter().any(|(best, _)| *best < rank) {
                continue;
            }
            if id == self.shared_state().own.id {
                usable.push((rank, None));
                continue;
            }
            match self.line_to(&host.agent, route.reservation()) {
                Dial::Done(line) if line.is_usable() => usable.push((rank, Some(line))),
                Dial::Done(line) if line.is_down() => {
                    down.push(format!("{} does not answer", host.agent.name));
                }
                Dial::Failed(why) => down.push(format!("{}: {why}", host.agent.name)),
                Dial::Pending if host.serving == Serving::Unheard && waited >= UNHEARD_DEADLINE => {
                    down.push(format!("{} is not heard", host.agent.name));
                }
                Dial::Pending if host.serving == Serving::Ready && waited < NEARER_DEADLINE => {
                    awaited.push(rank);
                }
                Dial::Done(_) | Dial::Pending => {}
            }
        }
        let Some(best) = usable.iter().map(|(rank, _)| *rank).min() else {
            return if down.len() == candidates.len() { Choice::None(down.join("; ")) } else { Choice::Wait };
        };
        // A flow stays with its receiver, so it must not go to a far one for want of a handshake.
        if awaited.iter().any(|rank| *rank < best) {
            return Choice::Wait;
        }
        // Among equals, flows go in turn to those that are not much farther than the nearest.
        let distance = |line: &Option<Arc<Line>>| line.as_ref()?.trunk.status().round_trip;
        usable.retain(|(rank, _)| *rank == best);
        let nearest = usable.iter().filter_map(|(_, line)| distance(line)).min().unwrap_or_default();
        usable.retain(|(_, line)| {
            distance(line).is_none_or(|it| it <= nearest + nearest + Micros::from_millis(5))
        });
        let turn = route.turn.fetch_add(1, Relaxed) % usable.len();
        usable.swap_remove(turn).1.map_or(Choice::Here, Choice::There)
    }

    /// Returns the state and the counts of a channel.
    #[must_use]
    pub fn view(&self, route: &Route) -> TrafficView {
        let bars = self.bars(route);
        let candidates = self.candidates(route, &bars);
        let receiver = |host: &Host| {
            let view = self.receiver_view(host, route.reservation());
            if bars.reason(host).is_some() {
                ReceiverView { status: TrafficStatus::Down, ..view }
            } else {
                view
            }
        };
        let receivers: Vec<_> = candidates.iter().map(receiver).collect();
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
            forbidden: bars.reason_against_all(&candidates),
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
        let mut flow = line.enter(Some(Arc::clone(&route.tally.volume)));
        line.state().reserved = route.reservation().zip(request.rate);
        let admit = |standing: Standing| {
            let receiver = Side::There(line.trunk.peer().clone(), standing);
            let passage = Passage { request: request.clone(), sender: route.side(), receiver };
            self.check(&passage).map(|()| passage).map_err(|why| Refused::Forbidden(why.to_string()))
        };
        let exchange = async {
            let law = self.law();
            let mut answered = None;
            let is_udp = request.kind == FlowKind::Udp;
            if is_udp {
                answered =
                    ask(line, &Opening::StatedFlow(request.clone(), law.standing(&route.bound))).await?;
            } else if !line.state().is_plain {
                let standing = law.concerns(&route.bound).then(|| law.standing(&route.bound));
                if standing.is_none() {
                    admit(Standing::default())?;
                }
                answered = ask(line, &Opening::FlowOfRecords(request.clone(), standing)).await?;
            }
            if answered.is_none() {
                // An agent that takes no statement gives none, so its copy counts as free.
                admit(Standing::default())?;
                answered = ask(line, &Opening::Flow(request.clone())).await?;
                line.state().is_plain |= answered.is_some() && !is_udp;
            }
            let (answer, stream) = answered.ok_or_else(|| "it gave no answer".to_owned())?;
            if is_udp && answer == Answer::Accepted {
                flow.expect_parts(udp::index_of(&stream.send));
            }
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
        let name = || line.state().agent.as_ref().map(|agent| agent.name.clone()).unwrap_or_default();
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
    let form =
        if matches!(opening, Opening::FlowOfRecords(..)) { tcp::Form::Records } else { tcp::Form::Plain };
    match read_frame(&mut receive, OPEN_DEADLINE).await {
        Ok(answer) => Ok(Some((answer, tcp::Stream { send, receive, form }))),
        Err(WireError::Ended { .. }) => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_counts_as_a_lack_of_receivers_while_no_copy_is_ready() {
        assert_eq!(reason_of_refusals([Serving::Unready, Serving::Stopping]), LossReason::NoReceiver);
        assert_eq!(reason_of_refusals([Serving::Unready, Serving::Ready]), LossReason::Refused);
        assert_eq!(reason_of_refusals([Serving::Unheard]), LossReason::Refused);
    }
}
