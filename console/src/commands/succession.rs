//! The last step of the drain of a lead: the wait for its successor.
//!
//! A lead that is switched off sooner causes an election, and the next one takes its absence for a failure.

use std::time::{Duration, Instant};

use codeco_hub::fleet::Filter;
use codeco_protocol::api::{ClusterView, NodeView};
use codeco_protocol::ids::{ClusterName, NodeName};

use super::drain::POLL_INTERVAL;
use crate::client::Client;
use crate::failure::Failure;

/// The longest wait. A node hands over once in ten failover times at most, which are 50 s with the chart.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Beginnings of the versions whose leads never hand over.
const VERSIONS_THAT_STAY: [&str; 2] = ["0.1.", "0.2."];

/// The hand-over that the drain of a node causes.
pub(super) struct Succession {
    cluster: ClusterName,
    node: NodeName,
}

impl Succession {
    /// Returns `None` unless the node is the lead and can hand over. Call it before the drain begins.
    pub(super) fn expected(
        client: &Client,
        cluster: &ClusterName,
        node: &NodeName,
    ) -> Result<Option<Self>, Failure> {
        let succession = Self { cluster: cluster.clone(), node: node.clone() };
        let nodes = client.list::<NodeView>("nodes", &succession.filter())?.items;
        Ok(succession.is_expected(&nodes).then_some(succession))
    }

    /// Waits until the successor has taken over. Returns a warning if it has not in time.
    pub(super) fn wait(&self, client: &Client, time_left: Duration) -> Result<Option<String>, Failure> {
        let deadline = Instant::now() + time_left.min(WAIT_MAX);
        loop {
            let clusters = client.list::<ClusterView>("clusters", &self.filter())?.items;
            let nodes = client.list::<NodeView>("nodes", &self.filter())?.items;
            let cluster = clusters.iter().find(|cluster| cluster.name == self.cluster);
            // Other nodes may have been cordoned since. Between two leads, their readiness tells nothing.
            let stays_lead = self.as_lead(&nodes).is_some() && !self.has_candidate(&nodes);
            if stays_lead || cluster.is_some_and(|it| self.is_complete(it, &nodes)) {
                return Ok(None);
            }
            if Instant::now() >= deadline {
                return Ok(Some(format!(
                    "no other node of {} has taken over as its leader yet; \
                     see `codeco get clusters -o wide` before you switch {} off",
                    self.cluster, self.node
                )));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn filter(&self) -> Filter {
        Filter { cluster: Some(self.cluster.clone()), ..Filter::default() }
    }

    fn as_lead<'a>(&self, nodes: &'a [NodeView]) -> Option<&'a NodeView> {
        nodes.iter().find(|node| node.lead && node.name == self.node)
    }

    fn is_expected(&self, nodes: &[NodeView]) -> bool {
        let stays = |lead: &NodeView| VERSIONS_THAT_STAY.iter().any(|it| lead.version.starts_with(it));
        !self.as_lead(nodes).is_none_or(stays) && self.has_candidate(nodes)
    }

    fn has_candidate(&self, nodes: &[NodeView]) -> bool {
        let is_cordoned = |node: &NodeView| {
            node.conditions.iter().any(|it| matches!(it.kind.as_str(), "Cordoned" | "Draining"))
        };
        nodes.iter().any(|node| node.name != self.node && node.ready && !is_cordoned(node))
    }

    fn is_complete(&self, cluster: &ClusterView, nodes: &[NodeView]) -> bool {
        let has_new_lead = cluster.lead.as_ref().is_some_and(|lead| *lead != self.node);
        // The lead counts a node as ready once it has its report, which tells of the drain.
        let has_heard_all = cluster.nodes_ready as usize >= nodes.iter().filter(|node| node.ready).count();
        // Of two voters, neither has a majority without the other.
        let needs_old_vote = cluster.electorate.as_ref().is_some_and(|it| it.voters.len() == 2);
        has_new_lead && has_heard_all && !needs_old_vote
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::api::{Condition, ConditionStatus, ElectorateView, VoterView};
    use codeco_protocol::ids::Incarnation;
    use codeco_protocol::units::WallTime;

    use super::*;
    use crate::tests::fleet::{cluster, nodes};

    fn of(node: &str) -> Succession {
        Succession { cluster: "edge-1".parse().unwrap(), node: node.parse().unwrap() }
    }

    /// The lead `edge-1-a`, and `edge-1-b`.
    fn ready_nodes() -> Vec<NodeView> {
        nodes().into_iter().map(|node| NodeView { ready: true, version: "0.3.0".into(), ..node }).collect()
    }

    #[test]
    fn successor_is_expected_only_for_a_lead_that_can_hand_over() {
        let is_expected = |change: fn(&mut [NodeView])| {
            let mut nodes = ready_nodes();
            change(&mut nodes);
            of("edge-1-a").is_expected(&nodes)
        };
        assert!(is_expected(|_| {}));
        assert!(!of("edge-1-b").is_expected(&ready_nodes()));
        assert!(!is_expected(|nodes| nodes[0].version = "0.2.0".into()));
        assert!(!is_expected(|nodes| nodes[1].ready = false));
        assert!(!is_expected(|nodes| nodes[1].conditions.push(Condition {
            kind: "Draining".into(),
            status: ConditionStatus::True,
            reason: String::new(),
            message: String::new(),
            last_transition_time: WallTime(0),
        })));
    }

    #[test]
    fn successor_has_taken_over_once_it_has_all_reports_and_a_majority_of_its_own() {
        let is_complete = |lead: Option<&str>, nodes_ready, voters| {
            let voter = VoterView {
                node: String::new(),
                incarnation: Incarnation(1),
                witness: false,
                answers: true,
                cordoned: false,
            };
            let electorate = Some(ElectorateView { version: 1, voters: vec![voter; voters] });
            let lead = lead.map(|name| name.parse().unwrap());
            of("edge-1-a")
                .is_complete(&ClusterView { lead, nodes_ready, electorate, ..cluster() }, &ready_nodes())
        };
        assert!(is_complete(Some("edge-1-b"), 2, 1));
        assert!(!is_complete(Some("edge-1-a"), 2, 1));
        assert!(!is_complete(None, 2, 1));
        assert!(!is_complete(Some("edge-1-b"), 1, 1));
        assert!(!is_complete(Some("edge-1-b"), 2, 2));
    }
}
