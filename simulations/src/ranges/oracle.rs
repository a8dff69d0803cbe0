//! The checks of a lead's ranges after each of its steps.

use std::collections::BTreeMap;

use codeco_placement::lead::{Lead, Mandate};
use codeco_placement::rules::attempt::Stage;
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::scaling::Role;
use codeco_protocol::token::{MandateId, Term};
use codeco_protocol::workload::PartitionPolicy;

use super::Ranges;
use crate::engine::invariant::{Invariant, Violation, check, check_unless};
use crate::generator::{Drawn, Sight};
use crate::oracles::Oracles;
use crate::places::is_same_version;

/// Time within which a lead has asked a node for a replica that it has woken, or has found that none has room. After a
/// cold start it first waits out the site's original.
const SEARCHES_WITHIN: u64 = 8_000_000;

/// The circumstances of a lead's step.
pub(crate) struct Moment<'a> {
    pub(crate) now: u64,
    pub(crate) cluster: usize,
    /// True if the lead has no way to the homes.
    pub(crate) is_cut_off: bool,
    pub(crate) oracles: &'a Oracles,
}

/// The mandates of a lead.
#[derive(Debug, Default)]
pub(super) struct Seen {
    term: Term,
    mandates: BTreeMap<ReplicaId, SeenMandate>,
}

#[derive(Debug, Clone, Copy)]
struct SeenMandate {
    id: MandateId,
    generation: u64,
    is_parked: bool,
    /// The time since which it is woken, and its search for a node has not begun.
    woken_at: Option<u64>,
}

impl Ranges {
    /// Checks a lead after a step. Returns the replicas that it has newly parked.
    pub(crate) fn check_lead(
        &mut self,
        moment: &Moment<'_>,
        lead: Option<&Lead>,
        drawn: &mut Drawn,
    ) -> Result<Vec<ReplicaId>, Violation> {
        let order = self.order_under_way.take();
        let Some(lead) = lead else { return Ok(Vec::new()) };
        let seen = self.seen.entry(moment.cluster).or_default();
        // A lead that was deposed may not know it yet, and its last records may be lost.
        if lead.term() < seen.term {
            return Ok(Vec::new());
        }
        let before = std::mem::replace(seen, Seen { term: lead.term(), mandates: BTreeMap::new() });
        let before = if before.term == lead.term() { before.mandates } else { BTreeMap::new() };
        let mut mandates = BTreeMap::new();
        let mut parked = Vec::new();
        for (replica, m) in lead.mandates() {
            let was = before.get(replica).filter(|was| was.id == m.mandate);
            let is_ordered =
                order.as_ref().is_some_and(|it| (it.app, &it.service) == (replica.app, &replica.service));
            let mut woken_at = was.and_then(|was| was.woken_at);
            if m.is_parked() {
                self.parked_copies.extend(m.stage.placement().map(|copy| (replica.clone(), copy.token)));
                check(m.role() != Some(Role::Floor), Invariant::Ranges, || {
                    format!("{replica} is parked, although it is within the minimum")
                })?;
            }
            if m.is_parked() && was.is_none_or(|was| !was.is_parked || was.generation != m.spec.generation) {
                self.ever_parked.insert((replica.clone(), m.mandate));
                parked.push(replica.clone());
                self.check_proof(moment, replica, m)?;
            }
            match was {
                Some(was) if is_ordered && was.generation != m.spec.generation => {
                    return Err(Violation::of(
                        Invariant::Ranges,
                        format!("scaling gives {replica} a version"),
                    ));
                }
                Some(was) if !was.is_parked && m.is_parked() => {
                    check(is_ordered, Invariant::Ranges, || format!("{replica} is parked without an order"))?;
                    drawn.count_sight(Sight::ReplicaParked);
                }
                Some(was) if was.is_parked && !m.is_parked() => {
                    woken_at = Some(moment.now);
                    if !is_ordered {
                        self.check_unordered_wake(moment, replica, was, m)?;
                    }
                }
                Some(was) if m.is_parked() && was.generation < m.spec.generation => {
                    drawn.count_sight(Sight::SpareTookNewVersion);
                }
                None if m.is_parked() && m.mandate.0 > 1 && !before.is_empty() => {
                    drawn.count_sight(Sight::SpareMoved);
                }
                _ => {}
            }
            if woken_at.is_some() && moment.is_cut_off && matches!(m.stage, Stage::Reserving(_)) {
                drawn.count_sight(Sight::ScaledUpWhileCutOff);
            }
            let woken_at = woken_at.filter(|_| self.awaits_search(lead, replica, m));
            check(woken_at.is_none_or(|at| moment.now < at + SEARCHES_WITHIN), Invariant::Ranges, || {
                format!("{replica} was woken at {woken_at:?}, and no node is sought for it")
            })?;
            let (id, generation, is_parked) = (m.mandate, m.spec.generation, m.is_parked());
            mandates.insert(replica.clone(), SeenMandate { id, generation, is_parked, woken_at });
        }
        self.seen.insert(moment.cluster, Seen { term: lead.term(), mandates });
        Ok(parked)
    }

    /// Returns `true` if nothing keeps a lead from seeking a node for a replica, and it has not done so.
    fn awaits_search(&self, lead: &Lead, replica: &ReplicaId, m: &Mandate) -> bool {
        let is_fenced = m.spec.partition == PartitionPolicy::Fence;
        let needs_its_home = is_fenced && (m.spec.lost_after.is_some() || self.unconfirmed.contains(replica));
        let lacks_room = || {
            let ranges = lead.ranges();
            let own = ranges.iter().filter(|it| (it.uid, &it.service) == (replica.app, &replica.service));
            own.flat_map(|range| &range.replicas).any(|it| it.index == replica.index && it.lacks_room)
        };
        m.stage == Stage::Idle
            && m.role().is_some()
            && !m.is_parked()
            && !needs_its_home
            // The last copy may be on a node that is lost, and may run there without a lease.
            && lead.members().all(|(_, member)| !member.lost)
            && !lacks_room()
    }

    fn check_proof(&self, moment: &Moment<'_>, replica: &ReplicaId, m: &Mandate) -> Result<(), Violation> {
        let served = self.served.get(&(moment.cluster, (replica.app, replica.service.clone())));
        let has_served = served.into_iter().flatten().any(|spec| is_same_version(spec, &m.spec));
        check_unless(moment.oracles.ownership.exemption(replica), has_served, Invariant::Proven, || {
            format!("{replica} is parked in cluster {} with generation {}", moment.cluster, m.spec.generation)
        })
    }

    /// Checks that an apply wakes a replica only for a higher minimum, or to try a version that nothing else would.
    fn check_unordered_wake(
        &mut self,
        moment: &Moment<'_>,
        replica: &ReplicaId,
        was: &SeenMandate,
        m: &Mandate,
    ) -> Result<(), Violation> {
        let key = (replica.app, replica.service.clone());
        let may_be_promoted = self.services.get(&key).is_some_and(|past| past.may_have_promoted);
        let has_reason = match m.role() {
            None | Some(Role::Floor) => may_be_promoted,
            Some(Role::First) => was.generation < m.spec.generation,
            Some(Role::Spare) => false,
        };
        self.last_orders.remove(&(moment.cluster, key));
        check_unless(moment.oracles.ownership.exemption(replica), has_reason, Invariant::Ranges, || {
            format!("{replica} is woken as {:?} without an order", m.role())
        })
    }
}
