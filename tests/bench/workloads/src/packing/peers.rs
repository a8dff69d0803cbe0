//! Placement by the rules that CODECO is compared with. They size a replica and define no choice of node, so they get
//! the lead's score. Only its messages are left out, because a sweep takes thousands of replays.

use codeco_placement::ranking::score::{Site, rank_nodes};
use codeco_placement::ranking::score_scale::ClusterTotals;
use codeco_placement::ranking::usage::{ExpectedPeak, SiteUsage};
use codeco_protocol::api::AdmitBy;
use codeco_protocol::messages::Profile;
use codeco_protocol::resources::Resources;
use codeco_protocol::usage::{Admission, HourOfWeek, Use};

use super::judge::Course;
use super::{NodeCount, Nodes, Placement, ReplayError};
use crate::policies::lead::site;

/// A rule's estimate of each service.
pub(super) struct Claims {
    /// The amounts that must fit on a node together.
    pub(super) requests: Vec<Use>,
    /// The expected use, if that ranks the nodes in place of the requests.
    pub(super) forecasts: Option<Vec<Course>>,
    /// The resources whose forecasts must fit too.
    pub(super) admission: Admission,
}

impl Claims {
    pub(super) fn of(requests: Vec<Use>) -> Self {
        Self { requests, forecasts: None, admission: Admission::default() }
    }
}

struct Node {
    free: Use,
    expected: Course,
    services: Vec<usize>,
}

struct Packer<'a> {
    claims: &'a Claims,
    size: Use,
    nodes: Vec<Node>,
    totals: ClusterTotals,
}

fn resources(amount: Use) -> Resources {
    amount.within(&Resources::default())
}

/// Places the services in `order` one by one.
pub(super) fn place(nodes: Nodes, claims: &Claims, order: &[usize]) -> Result<Placement, ReplayError> {
    let mut packer = Packer { claims, size: nodes.size, nodes: Vec::new(), totals: ClusterTotals::default() };
    for _ in 0..nodes.count.at_first() {
        packer.add_node();
    }
    for service in order.iter().copied() {
        let request = claims.requests[service];
        packer.totals.add_service(1.0, request.cpu.as_f64());
        let node = match (packer.choose(service), nodes.count) {
            (Some(node), _) => node,
            (None, NodeCount::AsNeeded) => packer.add_node(),
            (None, NodeCount::Fixed(count)) => return Err(ReplayError::NoRoom(count)),
        };
        let node = &mut packer.nodes[node];
        node.free = node.free.beyond(request);
        node.services.push(service);
        if let Some(forecasts) = &claims.forecasts {
            node.expected.add(&forecasts[service]);
        }
    }
    Ok(packer.nodes.into_iter().map(|node| node.services).collect())
}

impl Packer<'_> {
    /// Returns the index of the new node.
    fn add_node(&mut self) -> usize {
        self.totals.add_node(&resources(self.size), None, None);
        self.nodes.push(Node { free: self.size, expected: Course::default(), services: Vec::new() });
        self.nodes.len() - 1
    }

    fn choose(&self, service: usize) -> Option<usize> {
        let sites: Vec<Site> = (0..self.nodes.len()).filter_map(|node| self.site(node, service)).collect();
        let request = resources(self.claims.requests[service]);
        let ranking = rank_nodes(&sites, &request, &[], Profile::Balanced, &self.totals.score_scale());
        usize::try_from(ranking.best()?.id.0).ok()
    }

    /// Returns a node as a candidate, if the service fits there.
    fn site(&self, index: usize, service: usize) -> Option<Site> {
        let node = &self.nodes[index];
        if self.claims.requests[service].beyond(node.free) != Use::default() {
            return None;
        }
        let expected = self.claims.forecasts.as_ref().map(|forecasts| ExpectedPeak {
            peak: node.expected.peak_with(&forecasts[service]),
            // The hour only serves explanations.
            hour: HourOfWeek::default(),
            own: forecasts[service].mean(),
        });
        let Admission { cpu, memory } = self.claims.admission;
        let overflows = |ExpectedPeak { peak, .. }| {
            (cpu == AdmitBy::Use && peak.cpu > self.size.cpu)
                || (memory == AdmitBy::Use && peak.memory > self.size.memory)
        };
        if expected.is_some_and(overflows) {
            return None;
        }
        let usage = SiteUsage { expected, ..SiteUsage::default() };
        Some(Site { usage, ..site(index, resources(self.size), resources(node.free)) })
    }
}
