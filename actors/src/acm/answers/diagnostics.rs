//! Diagnostics: network links, health checks of members, and fault injection for drills.

use std::sync::Arc;
use std::time::Instant;

use codeco_membership::Liveness;
use codeco_protocol::api::{CheckUp, CheckView, DoctorView, LinkView, Verdict, codes};
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{Micros, WallTime};
use codeco_transport::{Impairment, PeerConnection};
use futures::future::join_all;

use super::fleet::{MemberFleet, error};
use crate::acm::api::{FaultPeers, FaultSpec};
use crate::acm::fleet::{ApiError, Filter};
use crate::clock::{boot_now, wall_now};
use crate::fabric::{InspectRequest, inspect};
use crate::netma::{MemberLocation, estimates};
use crate::process::{AffectedPeers, Fault, check_up};

/// Clock skew that causes a warning, and skew that fails the check. Certificates tolerate ten times the
/// latter.
const SKEW_MS: (i64, i64) = (1_000, 60_000);

impl MemberFleet {
    /// Returns the display name of this member.
    pub(super) fn own_name(&self) -> String {
        match self.member.shared_state.own.cluster() {
            Some(cluster) => format!("{cluster}/{}", self.member.name),
            None => self.member.name.clone(),
        }
    }

    /// Returns `true` if the filter includes this member.
    fn includes_self(&self, filter: &Filter) -> bool {
        let cluster =
            filter.cluster.as_ref().is_none_or(|c| self.member.shared_state.own.cluster() == Some(c));
        let node = filter.node.as_ref().is_none_or(|n| n.as_str() == self.member.name);
        cluster && node && (filter.node.is_none() || self.member.shared_state.own.cluster().is_some())
    }

    /// Returns the links as measured at their source, and estimates for pairs that were never measured.
    pub(super) async fn links_now(&self, filter: &Filter) -> (Vec<LinkView>, Vec<String>) {
        let (mut links, mut warnings) = self.ask_nodes::<LinkView>(filter, InspectRequest::Links).await;
        // The queried member may know a newly joined peer only by its identity.
        let names = self.member_names();
        for link in &mut links {
            if let Some(name) = names.get(&link.to) {
                link.to.clone_from(name);
            }
        }
        if self.includes_self(filter) {
            let own = self.own_name();
            links.retain(|link| link.from != own);
            links.extend(self.member.network.links(&own));
        }
        let (estimated, left_out) = estimates(&self.places(filter), &links);
        if left_out > 0 {
            warnings.push(format!("{left_out} more pairs were never measured: name a cluster or a node"));
        }
        links.extend(estimated);
        links.sort_by(|a, b| (&a.from, &a.to).cmp(&(&b.from, &b.to)));
        (links, warnings)
    }

    /// Returns the members that are alive, with their published network coordinates.
    fn places(&self, filter: &Filter) -> Vec<MemberLocation> {
        let (shared_state, now) = (&self.member.shared_state, boot_now());
        let own = MemberLocation {
            name: self.own_name(),
            point: Some(self.member.network.coordinate()),
            age_ms: 0,
            wanted: self.includes_self(filter),
        };
        let mut places = shared_state.with_views(|views| {
            let others = views.iter().filter_map(|view| {
                let name = &view.member()?.name;
                let cluster = view.identity.cluster();
                let lives = matches!(
                    shared_state.liveness(view.identity.id),
                    Some(Liveness::Alive | Liveness::Suspect)
                );
                let wanted = filter.cluster.as_ref().is_none_or(|c| cluster == Some(c))
                    && filter.node.as_ref().is_none_or(|n| cluster.is_some() && n.as_str() == name.as_str());
                lives.then(|| MemberLocation {
                    name: cluster.map_or_else(|| name.clone(), |c| format!("{c}/{name}")),
                    point: shared_state.point(view.identity.id),
                    age_ms: view.age(now).0 / 1_000,
                    wanted,
                })
            });
            others.collect::<Vec<_>>()
        });
        places.retain(|place| place.name != own.name);
        places.push(own);
        places.sort_by(|a, b| a.name.cmp(&b.name));
        places
    }

    /// Runs the health checks on every member that matches the filter.
    pub(super) async fn doctor_now(&self, filter: &Filter) -> DoctorView {
        let own = self.own_name();
        let own_checks = async {
            if !self.includes_self(filter) {
                return Vec::new();
            }
            let mut checks = check_up(&self.member).await.checks;
            checks.iter_mut().for_each(|check| check.member.clone_from(&own));
            checks
        };
        let mut warnings = Vec::new();
        let mut questions = Vec::new();
        for node in self.nodes_now(filter) {
            let name = format!("{}/{}", node.cluster, node.name);
            match self.member.shared_state.link(node.id) {
                _ if name == own => {}
                Some(link) => questions.push(ask_for_check_up(link, name)),
                None => warnings.push(format!("node {name} is not connected: not included")),
            }
        }
        let (mut checks, answers) = tokio::join!(own_checks, join_all(questions));
        for answer in answers {
            match answer {
                Ok(of_node) => checks.extend(of_node),
                Err(warning) => warnings.push(warning),
            }
        }
        checks.extend(self.stuck_findings(filter).await);
        DoctorView { now: wall_now(), hubs: self.hub_addresses(), checks, warnings }
    }

    /// Returns the addresses of the known hubs, including this member if it is one.
    fn hub_addresses(&self) -> Vec<String> {
        let shared_state = &self.member.shared_state;
        let own = shared_state.own.is_hub().then(|| shared_state.address()).flatten();
        let configured = self.member.hubs.get().into_iter().flatten().copied();
        let mut all: Vec<String> = own.into_iter().chain(configured).map(|a| a.to_string()).collect();
        all.sort();
        all.dedup();
        all
    }

    /// Injects a fault into the named node, or into this process.
    pub(super) async fn inject(&self, member: String, request: FaultSpec) -> Result<(), ApiError> {
        let refused = |why: String| {
            error(409, codes::FAULT_REFUSED, Some(format!("member/{member}")), why, "nothing was done")
        };
        let fault = self.fault(&request)?;
        if member == self.member.name || member == self.own_name() {
            return self.faults.inject(fault).map_err(refused);
        }
        let (id, name) = self.find_node(&member)?;
        let link = self.member.shared_state.link(id);
        let Some(link) = link else {
            return Err(refused(format!(
                "node {name} is not connected; a fault of its network ends by itself"
            )));
        };
        let answer = inspect(&link, &InspectRequest::Fault(fault)).await;
        answer.map(|_| ()).map_err(|e| refused(format!("node {name}: {e}")))
    }

    fn fault(&self, request: &FaultSpec) -> Result<Fault, ApiError> {
        Ok(match request {
            FaultSpec::Kill => Fault::Kill,
            FaultSpec::Heal => Fault::Heal,
            FaultSpec::Pause { seconds } => Fault::Pause { seconds: *seconds },
            FaultSpec::Network {
                from,
                inbound,
                outbound,
                loss_per_million,
                delay_us,
                jitter_us,
                seconds,
            } => {
                let others = match from {
                    FaultPeers::Everybody => AffectedPeers::All,
                    FaultPeers::OtherClusters => AffectedPeers::OtherClusters,
                    FaultPeers::Members(names) => AffectedPeers::Members(
                        names.iter().map(|name| self.find_member(name)).collect::<Result<_, _>>()?,
                    ),
                };
                let what = Impairment {
                    cut_inbound: *inbound,
                    cut_outbound: *outbound,
                    loss_per_million: *loss_per_million,
                    delay: Micros(*delay_us),
                    jitter: Micros(*jitter_us),
                };
                Fault::Network { others, impairment: what, seconds: *seconds }
            }
        })
    }

    /// Finds a node or a hub by name.
    fn find_member(&self, name: &str) -> Result<MemberId, ApiError> {
        if name == self.member.name || name == self.own_name() {
            return Ok(self.member.shared_state.own.id);
        }
        let hub = self.member.shared_state.with_views(|views| {
            let mut hubs = views.iter().filter(|view| view.identity.is_hub());
            hubs.find(|view| view.member().is_some_and(|fact| fact.name == name)).map(|view| view.identity.id)
        });
        hub.map_or_else(|| self.find_node(name).map(|(id, _)| id), Ok)
    }
}

async fn ask_for_check_up(link: Arc<PeerConnection>, name: String) -> Result<Vec<CheckView>, String> {
    let (asked, wall) = (Instant::now(), wall_now());
    let bytes = inspect(&link, &InspectRequest::Doctor)
        .await
        .map_err(|e| format!("node {name}: {e}: not included"))?;
    let CheckUp { now, mut checks } = serde_json::from_slice(&bytes)
        .map_err(|e| format!("node {name}: its answer cannot be read ({e}): not included"))?;
    let took = u64::try_from(asked.elapsed().as_millis()).unwrap_or(u64::MAX);
    checks.push(clock_check(now, wall, took));
    for check in &mut checks {
        check.member.clone_from(&name);
    }
    Ok(checks)
}

/// Checks a peer's clock, which read `theirs` at some moment between `asked` and `took` milliseconds later.
fn clock_check(theirs: WallTime, asked: WallTime, took: u64) -> CheckView {
    let signed = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    // The peer read its clock after its checks: all that is known is that this lies within the interval.
    let (ahead, behind) = (
        signed(theirs.0).saturating_sub(signed(asked.0.saturating_add(took))),
        signed(asked.0).saturating_sub(signed(theirs.0)),
    );
    let off = ahead.max(behind).max(0);
    let verdict = match off {
        off if off >= SKEW_MS.1 => Verdict::Failed,
        off if off >= SKEW_MS.0 => Verdict::Warning,
        _ => Verdict::Ok,
    };
    let found = match (off, ahead > behind) {
        (0, _) => "agrees".to_owned(),
        (off, true) => format!("at least {off} ms ahead"),
        (off, false) => format!("at least {off} ms behind"),
    };
    CheckView::new(
        "clock",
        verdict,
        "asked for its wall clock, and compared it with that of the asker",
        found,
    )
    .next("set it, by NTP or by hand: certificates and logs are judged by it; leases are not")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_is_off_only_by_what_the_time_of_asking_cannot_explain() {
        let found = |theirs: u64| clock_check(WallTime(theirs), WallTime(1_000_000), 500);
        assert_eq!(found(1_000_400).found, "agrees");
        assert_eq!(found(1_000_000).verdict, Verdict::Ok);
        assert_eq!(found(1_002_500).found, "at least 2000 ms ahead");
        assert_eq!(found(1_002_500).verdict, Verdict::Warning);
        let of_1970 = found(0);
        assert_eq!(
            (of_1970.verdict, of_1970.found.as_str()),
            (Verdict::Failed, "at least 1000000 ms behind")
        );
    }
}
