//! Admission by the expected load of each node.
//!
//! A replica that is admitted by use is promised less than it requests. It gets a node only if the weeks of all
//! copies there, added hour by hour, stay within the node's CPU. So learning only adds choices: a replica that
//! fits by the requests of all is never refused, and one that keeps its request is judged by the ledger alone.

use codeco_protocol::demands::Priority;
use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::messages::{AppContext, FilterReason};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::usage::{HourOfWeek, Use, Week};

use super::constraints::{NodeRequest, Occupants};
use super::node_loads::NodeLoads;
use super::{Lead, Mandate, Member};
use crate::ranking::usage::{Expected, ExpectedPeak, Load, SiteUsage};
use crate::rules::Rule;

/// The time for which a node counts as failed after it has come back.
const FAILED_FOR: Micros = Micros::from_secs(24 * 3_600);

/// The expected use and the possible promises of a replica that needs a node.
pub(super) struct Newcomer {
    load: Load,
    mean: Use,
    /// The least that it can be promised.
    promise: Use,
    /// Its promise where there is room: more than `promise` while its week is in doubt.
    promise_max: Use,
}

impl Member {
    pub(super) fn has_failed_lately(&self, now: BootTime) -> bool {
        self.back_from_outage.is_some_and(|at| now.since(at) < FAILED_FOR)
    }
}

impl Mandate {
    /// Returns the amounts with which the current copy counts on its node.
    pub(super) fn promise_and_request(&self) -> (&Resources, &Resources) {
        let is_trimmed =
            self.terms.admission.allows_trimming() || self.placed.resources != self.placed.requested;
        if is_trimmed || self.is_outdated() {
            (&self.placed.resources, &self.placed.requested)
        } else {
            (&self.spec.resources, &self.spec.resources)
        }
    }
}

impl Lead {
    /// Returns what a copy of `replica` is expected to use.
    pub(super) fn expected(
        &self,
        replica: &ReplicaId,
        context: &AppContext,
        request: &Resources,
    ) -> Expected {
        let week = self.learned.week(context, &replica.service);
        Expected::new(week, Use::of(request)).at_least(self.outgrown.needs_of(replica))
    }

    /// Returns the load that the other replicas of a bid would give their nodes, together with that in `loads`.
    pub(super) fn tentative_loads(&self, request: &NodeRequest<'_>, loads: &NodeLoads) -> NodeLoads {
        let mut changed = NodeLoads::new();
        for copy in request.tentative {
            let Some(load) = loads.get(&copy.node) else { continue };
            let expected = self.expected(copy.replica, request.context, copy.requested);
            changed.entry(copy.node).or_insert_with(|| load.clone()).add(
                &expected,
                copy.requested,
                copy.promised,
            );
        }
        changed
    }

    pub(super) fn newcomer(&self, request: &NodeRequest<'_>) -> Newcomer {
        let expected = self.expected(request.replica, request.context, request.resources);
        let requested = Use::of(request.resources);
        let admission = request.terms.admission;
        let learned = admission.promise(expected.week(), requested);
        let promise = admission.limit(learned.max_each(self.outgrown.needs_of(request.replica)), requested);
        let is_in_doubt = expected.week().is_some_and(|week| request.terms.doubts(week));
        let percent = if is_in_doubt { Week::DOUBT_PERCENT } else { 100 };
        // The free room may be that of another copy which has stopped for its successor.
        let awaits_room =
            |(other, m): (&ReplicaId, &Mandate)| other != request.replica && m.has_stopped_for_update();
        let may_take_margin = is_in_doubt && !self.mandates.awake().any(awaits_room);
        let mut load = Load::default();
        load.add(&expected);
        Newcomer {
            mean: expected.mean().percent(percent),
            promise_max: if may_take_margin {
                admission.limit(promise.percent(percent), requested)
            } else {
                promise
            },
            promise,
            load,
        }
    }

    /// Returns what learning adds to a node as a candidate, or the reason why it rules the node out.
    pub(super) fn site_usage(
        &self,
        now: BootTime,
        request: &NodeRequest<'_>,
        occupants: &Occupants<'_>,
        (node, member): (NodeId, &Member),
        free: &Resources,
    ) -> Result<SiteUsage, FilterReason> {
        let has_failed = self.learned.is_on() && member.has_failed_lately(now);
        let (Some(newcomer), Some(before)) = (&occupants.newcomer, occupants.load_on(node)) else {
            return Ok(SiteUsage { has_failed, ..SiteUsage::default() });
        };
        let (peak, hour) = before.peak_with(&newcomer.load);
        let expected = ExpectedPeak { peak, hour, own: newcomer.mean };
        let at_request = SiteUsage { promise: None, expected: Some(expected), has_failed };
        let requested = Use::of(request.resources);
        let may_trim = member.may_trim || !Rule::OnlyWatchfulNodesTrim.is_enabled();
        if !may_trim || newcomer.promise == requested {
            return Ok(at_request);
        }
        // The margin for doubt is taken only where it is free, or no rollout could pass a full node.
        let promise = newcomer.promise_max.min_each(Use::of(free)).max_each(newcomer.promise);
        let capacity = member.facts.as_ref().map_or_default(|facts| facts.capacity.cpu);
        let fits_by_requests = before.trimmed.saturating_add(requested.cpu) <= free.cpu;
        // A replica with data has no other node, and its promise protects the neighbours.
        let has_no_choice = occupants.tied_to.is_some();
        let lacks_room = promise.cpu > free.cpu;
        if expected.peak.cpu <= capacity
            || promise.cpu == requested.cpu
            || fits_by_requests
            || has_no_choice
            || lacks_room
        {
            return Ok(SiteUsage { promise: Some(promise), ..at_request });
        }
        // A higher class does not wait for lower ones. With its request it may take their room, or preempt them.
        if request.context.demands.priority > Priority::BestEffort {
            return Ok(SiteUsage { promise: Some(Use { cpu: requested.cpu, ..promise }), ..at_request });
        }
        let neighbour = self.busiest_neighbour(request, member, expected.hour);
        Err(FilterReason::Other(format!(
            "its peak meets that of {neighbour}, and the node lacks the CPU for both"
        )))
    }

    /// Names the service that uses most CPU on a node in `hour`, as the requesting replica would call it. A token
    /// that is confined to the replica's namespace reads the result, so services of other namespaces stay unnamed.
    pub(super) fn busiest_neighbour(
        &self,
        request: &NodeRequest<'_>,
        member: &Member,
        hour: HourOfWeek,
    ) -> String {
        let replica = request.replica;
        let others = member.held.keys().filter(|other| *other != replica);
        let uses = others.filter_map(|other| {
            let m = self.mandates.get(other)?;
            let used =
                self.expected(other, &m.context, m.promise_and_request().1).peak_in(std::iter::once(hour.0));
            Some((used.cpu, other, &m.context))
        });
        match uses.max_by_key(|(cpu, ..)| *cpu) {
            Some((_, other, _)) if other.app == replica.app => other.service.to_string(),
            Some((_, other, context)) if context.namespace == request.context.namespace => {
                format!("{}/{}", context.name, other.service)
            }
            _ => "the other work there".to_owned(),
        }
    }
}
