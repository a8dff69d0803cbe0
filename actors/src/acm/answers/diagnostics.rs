//! Diagnostics: network links, health checks of members, and fault injection for drills (failures that an
//! operator causes on purpose).

use std::time::Instant;

use codeco_api::fleet::{ApiError, Filter};
use codeco_api::{FaultPeers, FaultSpec};
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::peers::{InspectRequest, inspect};
use codeco_fabric::process::{AffectedPeers, Fault};
use codeco_membership::Liveness;
use codeco_protocol::api::{CheckUp, CheckView, DoctorView, LinkView, NodeView, Verdict, codes};
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{Micros, WallTime};
use codeco_transport::Impairment;
use futures::future::join_all;

use super::fleet::{MemberFleet, error};
use super::silence::failure_warning;
use crate::acm::doctor::check_up;
use crate::netma::NetworkMonitor;
use crate::netma::{MemberLocation, estimates};

/// Clock skews in milliseconds: `.0` causes a warning, and `.1` fails the check. Certificates tolerate ten
/// times the latter.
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
        let cluster_matches =
            filter.cluster.as_ref().is_none_or(|c| self.member.shared_state.own.cluster() == Some(c));
        let node_matches = filter.node.as_ref().is_none_or(|n| n.as_str() == self.member.name);
        // A filter by node never includes a hub, even one of the same name.
        cluster_matches
            && node_matches
            && (filter.node.is_none() || self.member.shared_state.own.cluster().is_some())
    }

    /// Returns the links as measured at their source, and estimates for pairs that were never measured. The
    /// second list holds warnings.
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
            links.extend(NetworkMonitor::of(&self.member).links(&own));
        }
        let (estimated, left_out) = estimates(&self.member_locations(filter), &links);
        if left_out > 0 {
            warnings.push(format!("{left_out} more pairs were never measured: name a cluster or a node"));
        }
        links.extend(estimated);
        links.sort_by(|a, b| (&a.from, &a.to).cmp(&(&b.from, &b.to)));
        (links, warnings)
    }

    /// Returns the members that are alive, with their published network coordinates: points whose distances
    /// estimate delays. Those that match the filter are marked `wanted`.
    fn member_locations(&self, filter: &Filter) -> Vec<MemberLocation> {
        let (shared_state, now) = (&self.member.shared_state, boot_now());
        let own = MemberLocation {
            name: self.own_name(),
            point: Some(NetworkMonitor::of(&self.member).coordinate()),
            age_ms: 0,
            wanted: self.includes_self(filter),
        };
        let mut locations = shared_state.with_views(|views| {
            let others = views.iter().filter_map(|view| {
                let name = &view.member()?.name;
                let cluster = view.identity.cluster();
                let is_alive = matches!(
                    shared_state.liveness(view.identity.id),
                    Some(Liveness::Alive | Liveness::Suspect)
                );
                let wanted = filter.cluster.as_ref().is_none_or(|c| cluster == Some(c))
                    && filter.node.as_ref().is_none_or(|n| cluster.is_some() && n.as_str() == name.as_str());
                is_alive.then(|| MemberLocation {
                    name: cluster.map_or_else(|| name.clone(), |c| format!("{c}/{name}")),
                    point: shared_state.point(view.identity.id),
                    age_ms: view.age(now).0 / 1_000,
                    wanted,
                })
            });
            others.collect::<Vec<_>>()
        });
        locations.retain(|place| place.name != own.name);
        locations.push(own);
        locations.sort_by(|a, b| a.name.cmp(&b.name));
        locations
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
        let (nodes, left_out) = self.other_nodes(filter, &InspectRequest::Doctor).await;
        let requests = nodes.iter().map(|node| self.ask_for_check_up(node));
        let (mut checks, answers, pins) =
            tokio::join!(own_checks, join_all(requests), self.vanished_pins(filter));
        checks.extend(left_out.into_iter().map(unasked_clusters_check));
        let mut warnings = Vec::new();
        for answer in answers {
            match answer {
                Ok(node_checks) => checks.extend(node_checks),
                Err(warning) => warnings.push(warning),
            }
        }
        checks.extend(self.stuck_findings(filter).await);
        checks.extend(pins);
        checks.extend(self.privacy_checks(filter).await);
        DoctorView { now: wall_now(), hubs: self.hub_addresses(), checks, warnings }
    }

    /// Returns the addresses of the known hubs, including this member if it is one.
    fn hub_addresses(&self) -> Vec<String> {
        let shared_state = &self.member.shared_state;
        let own = shared_state.own.is_hub().then(|| shared_state.address()).flatten();
        let configured = self.member.hubs.get().into_iter().flat_map(codeco_fabric::process::Hubs::addresses);
        let mut all: Vec<String> = own.into_iter().chain(configured).map(|a| a.to_string()).collect();
        all.sort();
        all.dedup();
        all
    }

    /// Injects a fault into the named node, or into this process.
    pub(super) async fn inject(&self, member: String, request: FaultSpec) -> Result<(), ApiError> {
        let refused = |why: String| {
            error(
                409,
                codes::FAULT_REFUSED,
                Some(format!("member/{member}")),
                why,
                "nothing was done to this member",
            )
        };
        let other = self.find_other_process(&member).await?;
        let fault = self.resolve_fault(&request).await?;
        let Some((id, name)) = other else { return self.faults.inject(fault).map_err(refused) };
        let unreached = match self.member.shared_state.link(id) {
            Some(link) => match inspect(&link, &InspectRequest::Fault(fault)).await {
                Ok(_) => return Ok(()),
                Err(why) => {
                    let next = "unless the node has refused it, the fault may still take effect; see `codeco get nodes`";
                    error(
                        409,
                        codes::FAULT_REFUSED,
                        Some(format!("member/{member}")),
                        format!("node {name}: {why}"),
                        next,
                    )
                }
            },
            None => {
                refused(format!("node {name} is not connected; an injected network fault expires by itself"))
            }
        };
        // A cut spares the node's API. Only a healing may be repeated there, since the first order may have arrived.
        match request {
            FaultSpec::Heal => Err(self.refer_to_node(&name, unreached).await),
            _ => Err(unreached),
        }
    }

    /// Converts a requested fault to its wire form, with member names resolved to ids.
    async fn resolve_fault(&self, request: &FaultSpec) -> Result<Fault, ApiError> {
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
                    FaultPeers::Members(names) => {
                        let ids = join_all(names.iter().map(|name| self.find_member(name))).await;
                        AffectedPeers::Members(ids.into_iter().collect::<Result<_, _>>()?)
                    }
                };
                let impairment = Impairment {
                    cut_inbound: *inbound,
                    cut_outbound: *outbound,
                    loss_per_million: *loss_per_million,
                    delay: Micros(*delay_us),
                    jitter: Micros(*jitter_us),
                };
                Fault::Network { others, impairment, seconds: *seconds }
            }
        })
    }

    /// Finds a node or a hub by name.
    async fn find_member(&self, name: &str) -> Result<MemberId, ApiError> {
        if name == self.member.name || name == self.own_name() {
            return Ok(self.member.shared_state.own.id);
        }
        let hub = self.member.shared_state.with_views(|views| {
            let hubs = views.iter().filter(|view| view.identity.is_hub());
            let named = hubs.filter(|view| view.member().is_some_and(|fact| fact.name == name));
            let now = codeco_fabric::clock::boot_now();
            named.min_by_key(|view| view.age(now)).map(|view| view.identity.id)
        });
        match hub {
            Some(hub) => Ok(hub),
            None => self.find_node(name).await.map(|(id, _)| id),
        }
    }

    /// Runs the health checks on a node, and adds a check of its clock.
    async fn ask_for_check_up(&self, node: &NodeView) -> Result<Vec<CheckView>, String> {
        let name = format!("{}/{}", node.cluster, node.name);
        let began = Instant::now();
        let asked_at = wall_now();
        let answer = self.inspect_node(node.id, InspectRequest::Doctor).await;
        let bytes = answer.map_err(|error| failure_warning(node, &error))?;
        let CheckUp { now, mut checks } = serde_json::from_slice(&bytes)
            .map_err(|e| format!("node {name} is not included: its answer cannot be read ({e})"))?;
        let took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        checks.push(clock_check(now, asked_at, took_ms));
        for check in &mut checks {
            check.member.clone_from(&name);
        }
        Ok(checks)
    }
}

/// Returns the finding that some clusters were not asked. `found` names them.
fn unasked_clusters_check(found: String) -> CheckView {
    let check = CheckView::new("answer", Verdict::Warning, "looked for a way to ask their nodes", found)
        .with_fix(
            "start the hub again to check all clusters, or check one with `codeco doctor --cluster NAME`",
        );
    CheckView { member: "clusters".to_owned(), ..check }
}

/// Checks a peer's clock, which read `theirs` at some moment between `asked` and `took_ms` milliseconds
/// later.
fn clock_check(theirs: WallTime, asked: WallTime, took_ms: u64) -> CheckView {
    let signed = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    // The moment of the peer's reading is unknown, so only the distance to the interval counts as skew.
    let (ahead, behind) = (
        signed(theirs.0).saturating_sub(signed(asked.0.saturating_add(took_ms))),
        signed(asked.0).saturating_sub(signed(theirs.0)),
    );
    let skew_ms = ahead.max(behind).max(0);
    let verdict = match skew_ms {
        skew_ms if skew_ms >= SKEW_MS.1 => Verdict::Failed,
        skew_ms if skew_ms >= SKEW_MS.0 => Verdict::Warning,
        _ => Verdict::Ok,
    };
    let found = match (skew_ms, ahead > behind) {
        (0, _) => "agrees".to_owned(),
        (skew_ms, true) => format!("at least {skew_ms} ms ahead"),
        (skew_ms, false) => format!("at least {skew_ms} ms behind"),
    };
    CheckView::new("clock", verdict, "compared its wall clock with that of the queried member", found)
        .with_fix("set it, by NTP or by hand: certificates and logs depend on it; leases do not")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_skew_excludes_the_round_trip() {
        // The question is sent at 1,000,000 ms, and the answer takes 500 ms.
        let check = |theirs: u64| clock_check(WallTime(theirs), WallTime(1_000_000), 500);
        assert_eq!(check(1_000_400).found, "agrees");
        assert_eq!(check(1_000_000).verdict, Verdict::Ok);
        assert_eq!(check(1_002_500).found, "at least 2000 ms ahead");
        assert_eq!(check(1_002_500).verdict, Verdict::Warning);
        let at_1970 = check(0);
        assert_eq!(
            (at_1970.verdict, at_1970.found.as_str()),
            (Verdict::Failed, "at least 1000000 ms behind")
        );
    }
}
