//! Computes the cluster's score scale: the amount that an average replica adds to the cost of the whole
//! placement, in load, spread, delay, power and price. Node scores are expressed in that unit.

use std::collections::BTreeMap;

use codeco_protocol::ids::{AppUid, NodeId, ReplicaId, ServiceName};
use codeco_protocol::messages::AppContext;
use codeco_protocol::resources::Resources;
use codeco_protocol::units::Micros;
use codeco_protocol::workload::ChannelSpec;

use super::{Lead, Mandate, Member};
use crate::ranking::delay::Delay;
use crate::ranking::score::DELAY_REFERENCE;
use crate::ranking::score_scale::{ClusterTotals, ScoreScale};

/// Maximum number of nodes sampled for the mean delay.
const DELAY_SAMPLE_NODES: usize = 32;

/// The total demand of an application's replicas, independent of their nodes.
#[derive(Debug, Clone, Default)]
pub(super) struct AppDemand {
    /// For each service: the number of replicas and their total CPU request in millicores.
    services: Vec<(f64, f64)>,
    /// For each channel: the number of communicating replica pairs and the delay limit.
    channels: Vec<(f64, Option<Micros>)>,
}

/// A replica, its application, and its resource requests.
pub(super) type ReplicaDemand<'a> = (&'a ReplicaId, &'a AppContext, &'a Resources);

impl AppDemand {
    /// Sums the demand of an application's mandates.
    pub(super) fn of<'a>(mandates: impl Iterator<Item = (&'a ReplicaId, &'a Mandate)>) -> Self {
        Self::of_replicas(replica_demands(mandates))
    }

    fn of_replicas<'a>(replicas: impl Iterator<Item = ReplicaDemand<'a>>) -> Self {
        let mut services: BTreeMap<&ServiceName, (f64, f64)> = BTreeMap::new();
        let mut channels: BTreeMap<&str, &ChannelSpec> = BTreeMap::new();
        let mut previous_channels: Option<&[ChannelSpec]> = None;
        for (replica, context, resources) in replicas {
            let (count, millicores) = services.entry(&replica.service).or_default();
            (*count, *millicores) = (*count + 1.0, *millicores + resources.cpu.as_f64());
            // All replicas of an application have the same channels, except briefly during an update. So read
            // them only if they differ from the previous replica's, which `replace` returns as it stores
            // these.
            if previous_channels.replace(&context.channels) != Some(&context.channels) {
                let internal = context.channels.iter().filter(|channel| channel.to_app.is_none());
                channels.extend(internal.map(|channel| (channel.name.as_str(), channel)));
            }
        }
        let replica_count =
            |service: &ServiceName| services.get(service).map_or(0.0, |(replicas, _)| *replicas);
        let pairs = |channel: &ChannelSpec| replica_count(&channel.from) * replica_count(&channel.to);
        let channels = channels.values().map(|channel| (pairs(channel), channel.delay_max)).collect();
        Self { channels, services: services.into_values().collect() }
    }
}

fn replica_demands<'a>(
    mandates: impl Iterator<Item = (&'a ReplicaId, &'a Mandate)>,
) -> impl Iterator<Item = ReplicaDemand<'a>> {
    let active = mandates.filter(|(_, m)| !m.recalled && !m.needs_no_copy());
    active.map(|(replica, m)| (replica, &m.context, &m.spec.resources))
}

impl Lead {
    /// Computes the score scale over this lead's mandates and the additional replicas in `extra`.
    pub(super) fn score_scale<'a>(&'a self, extra: impl Iterator<Item = ReplicaDemand<'a>>) -> ScoreScale {
        let mut totals = ClusterTotals::default();
        let available =
            || self.members.iter().filter(|(_, member)| !member.lost && member.reported.is_some());
        for facts in available().filter_map(|(_, member)| member.facts.as_ref()) {
            totals.add_node(&facts.capacity, facts.power, facts.traits.cost);
        }
        // `all` gets the demand of each application from one of two sources:
        // - `changing_demands`, summed afresh, if it has extra replicas or awake mandates (which may need
        //   work);
        // - `cached` otherwise.
        // First, `changing` maps each application of the first kind to its share of `extra`.
        let mut changing: BTreeMap<AppUid, Vec<ReplicaDemand<'_>>> =
            self.mandates.apps_awake().map(|app| (app, Vec::new())).collect();
        extra.for_each(|demand| changing.entry(demand.0.app).or_default().push(demand));
        let changing_demands: Vec<(AppUid, AppDemand)> = changing
            .into_iter()
            .map(|(app, extra)| {
                (app, AppDemand::of_replicas(replica_demands(self.mandates.of_app(app)).chain(extra)))
            })
            .collect();
        // `changing_demands` is sorted by application, because it was collected from a `BTreeMap`.
        let is_changing = |app: &AppUid| changing_demands.binary_search_by_key(app, |(app, _)| *app).is_ok();
        let cached = self.mandates.demands_at_rest().filter(|(app, _)| !is_changing(app));
        let mut all: Vec<(AppUid, &AppDemand)> =
            cached.chain(changing_demands.iter().map(|(app, demand)| (*app, demand))).collect();
        // Floating-point sums depend on order, so use the same order whichever mandates are at rest.
        all.sort_unstable_by_key(|(app, _)| *app);
        for (replicas, millicores) in all.iter().flat_map(|(_, demand)| &demand.services) {
            totals.add_service(*replicas, *millicores);
        }
        if all.iter().all(|(_, demand)| demand.channels.is_empty()) {
            return totals.score_scale();
        }
        let nodes: Vec<(NodeId, &Member)> = available().map(|(id, member)| (*id, member)).collect();
        let mean = mean_delay(&nodes);
        for (pairs, limit) in all.iter().flat_map(|(_, demand)| &demand.channels) {
            totals.add_channel(*pairs, *limit, mean);
        }
        totals.score_scale()
    }
}

/// Returns the mean one-way delay from a node to any node, including itself, in microseconds. An unknown
/// delay counts as the longest known one, and at least as [`DELAY_REFERENCE`].
#[allow(clippy::cast_precision_loss)]
fn mean_delay(nodes: &[(NodeId, &Member)]) -> f64 {
    let sample: Vec<_> = nodes.iter().step_by(nodes.len().div_ceil(DELAY_SAMPLE_NODES).max(1)).collect();
    let (mut known_sum, mut unknown_count, mut longest) = (0.0, 0.0, DELAY_REFERENCE.as_f64());
    for (index, (one, member)) in sample.iter().enumerate() {
        for (other, other_member) in &sample[..index] {
            match Delay::between_nodes((*one, member.facts.as_ref()), (*other, other_member.facts.as_ref())) {
                Some(delay) => {
                    known_sum += delay.one_way.as_f64();
                    longest = longest.max(delay.one_way.as_f64());
                }
                None => unknown_count += 1.0,
            }
        }
    }
    let pairs = (sample.len() * sample.len().saturating_sub(1) / 2).max(1) as f64;
    // A node's delay to itself is zero, so scale by the share of the other nodes.
    let share_of_other_nodes = nodes.len().saturating_sub(1) as f64 / nodes.len().max(1) as f64;
    (known_sum + unknown_count * longest) / pairs * share_of_other_nodes
}
