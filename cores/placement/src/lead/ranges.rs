//! Scaling within the *range*: the mandates of a scaled service that this cluster holds.
//!
//! A *parked* mandate has no copy and holds no room. Parking closes a copy and waking places one, by the same rules
//! as ever, so a `fence` replica stays single. The flag is journalled, so a new lead keeps the count. It is a field
//! of the specification in the record `Mandated`, which voters of 0.2.0 can store.
//!
//! A parked mandate always has a version that has served in this cluster. Otherwise each night would trade good
//! copies for those of a rollout that has stalled. Only the home knows which generations have the same workload, so
//! its offer says when a new one has served.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use codeco_protocol::api::Each;
use codeco_protocol::ids::{AppName, AppUid, Namespace, NodeId, ReplicaId, ServiceName};
use codeco_protocol::messages::{DrainOutlook, ReplacePolicy, RunPhase};
use codeco_protocol::resources::Resources;
use codeco_protocol::scaling::{RangeReport, RangeState, RangeTerms, Role, Scaling};
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;

use super::offers::Offer;
use super::replace::HomeReport;
use super::{Cause, Lead, LeadOutput, Mandate};
use crate::home::KEEP_VERSION;
use crate::rules::Rule;
use crate::rules::attempt::Stage;

/// The range of one service in this cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct Range {
    /// The application.
    pub uid: AppUid,
    /// Its namespace.
    pub namespace: Namespace,
    /// Its name.
    pub app: AppName,
    /// The service.
    pub service: ServiceName,
    /// The limits and the signal.
    pub scaling: Scaling,
    /// True if the limits hold for each cluster; false if they hold for the fleet.
    pub is_per_cluster: bool,
    /// The request of a replica.
    pub request: Resources,
    /// Fewest replicas in this cluster.
    pub floor: u32,
    /// Most replicas in this cluster.
    pub ceiling: u32,
    /// True if the home has been told that the load needs more than the ceiling.
    pub asks_for_spares: bool,
    /// The replicas that are not parked.
    pub replicas: Vec<AwakeReplica>,
}

/// A replica that is not parked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AwakeReplica {
    /// Its index.
    pub index: u32,
    /// The node and the token of the copy that serves, or else of the one that starts; `None` while it has no node.
    pub copy: Option<(NodeId, Token)>,
    /// True if that copy is ready.
    pub is_ready: bool,
    /// True if no node has been found for it.
    pub lacks_room: bool,
}

/// The result of an order to scale.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Scaled {
    /// Number of replicas that are not parked now.
    pub count: u32,
    /// The reason why that is not the number that was asked for.
    pub hold: Option<ScaleHold>,
}

/// The reason why a lead keeps another number of replicas than it was asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScaleHold {
    /// The member does not lead, has not heard from all nodes yet, or has no such range.
    NotLeading,
    /// The number is below the range.
    Floor,
    /// The number is above the range.
    Ceiling,
    /// The brake is engaged, so the silent nodes may carry load that nobody sees.
    Brake,
    /// The other copies are being replaced, or have a version that has not served or still soaks.
    Rollout,
    /// Stopping a ready copy would leave too few ready ones.
    Unready,
}

impl fmt::Display for ScaleHold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotLeading => "the cluster's leader is taking over",
            Self::Floor => "that is the minimum",
            Self::Ceiling => "this cluster may run no more",
            Self::Brake => "the circuit breaker is open, so no replica is stopped",
            Self::Rollout => {
                "copies that are being replaced, or whose version has yet to serve or soak, are not stopped"
            }
            Self::Unready => "too few of the other copies are ready",
        })
    }
}

impl Range {
    /// Returns the number of replicas that are not parked.
    #[must_use]
    pub fn count(&self) -> u32 {
        u32::try_from(self.replicas.len()).unwrap_or(u32::MAX)
    }

    /// Returns the number of ready replicas.
    #[must_use]
    pub fn ready(&self) -> u32 {
        self.replicas.iter().map(|replica| u32::from(replica.is_ready)).sum()
    }
}

impl Mandate {
    /// Returns `true` if the load does not need this replica.
    #[must_use]
    pub fn is_parked(&self) -> bool {
        self.range.as_ref().is_some_and(|range| range.is_parked)
    }

    /// Returns `true` for a parked replica, and for a job that has ended.
    pub(super) fn needs_no_copy(&self) -> bool {
        self.has_ended() || self.is_parked()
    }

    /// Returns its part in the range of a scaled service, unless it is recalled.
    #[must_use]
    pub fn role(&self) -> Option<Role> {
        self.range.as_ref().filter(|_| !self.recalled).map(|range| range.terms.role())
    }

    fn has_ready_copy(&self) -> bool {
        matches!(self.stage, Stage::Held(_)) && self.placed.run == RunPhase::Ready
    }

    fn is_serving(&self) -> bool {
        self.has_ready_copy() || self.change.outgoing.is_some()
    }

    /// Returns the field that tells the home of this mandate's terms.
    pub(super) fn range_report(&self) -> Option<RangeReport> {
        let has_data = self.data_node().is_some_and(|node| node.has_served);
        let range = self.range.as_ref()?;
        Some(RangeReport {
            version: range.terms.version,
            is_parked: range.is_parked,
            has_data,
            asks_for_spares: self.reporting.asks_for_spares,
        })
    }

    /// Returns the report to the home for a parked replica. It is given while the last copy still stops, because
    /// that is no fault.
    pub(super) fn parked_report(&self) -> Option<HomeReport> {
        self.is_parked().then(|| HomeReport {
            token: Token { epoch: self.epoch, mandate: self.mandate, ..Token::default() },
            node: super::unknown_node(),
            generation: self.generations_of_copies().fold(self.spec.generation, u64::min),
            run: RunPhase::Finished,
            leaving: DrainOutlook::NotDraining,
        })
    }

    /// Returns `true` for a parked replica whose last copy has ended, once the home has been told.
    pub(super) fn is_parked_quietly(&self) -> bool {
        self.is_parked()
            && self.current_copy().is_none()
            && self.reporting.last_report == self.parked_report()
    }

    /// Returns `true` if only this cluster may run the replica, and only the load has asked for it. Without a node
    /// it waits here, where it can be parked again.
    pub(super) fn is_spare_of_this_cluster(&self) -> bool {
        self.role() == Some(Role::Spare) && self.spec.each().is_some()
    }

    fn awake_replica(&self, index: u32) -> AwakeReplica {
        let outgoing = self.change.outgoing.as_ref().filter(|_| !self.has_ready_copy());
        let held = self.stage.placement().filter(|_| matches!(self.stage, Stage::Held(_)));
        AwakeReplica {
            index,
            copy: outgoing.map(|copy| copy.placement).or(held).map(|p| (p.node, p.token)),
            is_ready: self.is_serving(),
            lacks_room: self.stage == Stage::Idle && self.search.unplaceable_reported && outgoing.is_none(),
        }
    }
}

impl Offer {
    /// Returns the state of a mandate that begins with this offer.
    pub(super) fn first_range_state(&self) -> Option<RangeState> {
        let terms = self.range.clone()?;
        let is_parked = terms.arrives_parked && terms.role() == Role::Spare;
        let terms = RangeTerms { arrives_parked: false, is_workload_proven: false, ..terms };
        Some(RangeState { terms, is_parked, proven_generation: 0 })
    }

    /// Returns the reason to decline a first offer of a spare. A new version may have come since its cluster was chosen.
    pub(super) fn lack_of_proof(&self) -> Option<String> {
        let is_parked = self.first_range_state().is_some_and(|state| state.is_parked);
        (is_parked && !self.is_workload_proven())
            .then(|| "it is a spare, and its version has not served here yet".to_owned())
    }

    fn is_workload_proven(&self) -> bool {
        self.range.as_ref().is_some_and(|terms| terms.is_workload_proven)
            || !Rule::SparesAwaitProof.is_enabled()
    }
}

impl Lead {
    /// Returns the ranges of this cluster.
    #[must_use]
    pub fn ranges(&self) -> Vec<Range> {
        let mut ranges: BTreeMap<(AppUid, &ServiceName), (u64, Range)> = BTreeMap::new();
        for (replica, m) in self.mandates.iter().filter(|(_, m)| !m.recalled) {
            let Some(RangeState { terms, is_parked, .. }) = m.range.as_deref() else { continue };
            let empty = || Range {
                uid: replica.app,
                namespace: m.context.namespace.clone(),
                app: m.context.name.clone(),
                service: replica.service.clone(),
                scaling: terms.scaling.clone(),
                is_per_cluster: m.spec.each() == Some(Each::Cluster),
                request: m.spec.resources.clone(),
                floor: 0,
                ceiling: 0,
                asks_for_spares: false,
                replicas: Vec::new(),
            };
            let (version, range) =
                ranges.entry((replica.app, &replica.service)).or_insert_with(|| (terms.version, empty()));
            if terms.version > *version {
                *version = terms.version;
                range.scaling = terms.scaling.clone();
            }
            range.floor += u32::from(terms.role() == Role::Floor);
            range.ceiling += 1;
            range.asks_for_spares |= m.reporting.asks_for_spares;
            range.replicas.extend((!is_parked).then(|| m.awake_replica(replica.index)));
        }
        ranges.into_values().map(|(_, range)| range).collect()
    }

    /// Wakes or parks replicas of a service until `wanted` are awake, as far as its range and the rules allow. After an
    /// order above the range, the lead asks its home for more spares until the next order.
    pub fn scale(
        &mut self,
        now: BootTime,
        app: AppUid,
        service: &ServiceName,
        wanted: u32,
        out: &mut Vec<LeadOutput>,
    ) -> Scaled {
        let mut count = self.range_of(app, service).map(|(_, m)| u32::from(!m.is_parked())).sum();
        if !self.may_act(now) || !self.ready || self.range_of(app, service).next().is_none() {
            return Scaled { count, hold: Some(ScaleHold::NotLeading) };
        }
        let before = count;
        let mut hold = None;
        while count != wanted && hold.is_none() {
            let is_parked = count > wanted;
            let next = if is_parked {
                self.next_to_park(app, service, wanted)
            } else {
                self.next_to_wake(app, service)
            };
            match next {
                Ok(replica) => {
                    self.set_parked(now, &replica, is_parked, out);
                    count = if is_parked { count - 1 } else { count + 1 };
                }
                Err(reason) => hold = Some(reason),
            }
        }
        let asking =
            (hold == Some(ScaleHold::Ceiling)).then(|| self.next_to_ask(app, service, count)).flatten();
        let has_news = self.set_asking(now, app, service, asking.as_ref(), out);
        if count != before || has_news {
            self.reconcile(now, out);
        }
        Scaled { count, hold }
    }

    /// Returns the replica whose reports are to ask for more than `ceiling`, if the fleet's limits allow more.
    fn next_to_ask(&self, app: AppUid, service: &ServiceName, ceiling: u32) -> Option<ReplicaId> {
        let allows_more = |m: &Mandate| {
            m.spec.each().is_none() && m.range.as_ref().is_some_and(|range| ceiling < range.terms.scaling.max)
        };
        let able = self.range_of(app, service).filter(|(_, m)| allows_more(m));
        let best = able.min_by_key(|(replica, m)| (!m.is_serving(), replica.index));
        best.map(|(replica, _)| replica.clone())
    }

    /// Lets only `asking` ask for spares, and tells the home. Returns `true` if that is a change.
    fn set_asking(
        &mut self,
        now: BootTime,
        app: AppUid,
        service: &ServiceName,
        asking: Option<&ReplicaId>,
        out: &mut Vec<LeadOutput>,
    ) -> bool {
        let changed: Vec<ReplicaId> = self
            .range_of(app, service)
            .filter(|(replica, m)| m.reporting.asks_for_spares != (asking == Some(*replica)))
            .map(|(replica, _)| replica.clone())
            .collect();
        for replica in &changed {
            let Some(m) = self.mandates.get_mut(replica) else { continue };
            m.reporting.asks_for_spares = asking == Some(replica);
            self.report_to_home(now, replica, out);
        }
        !changed.is_empty()
    }

    fn range_of<'a>(
        &'a self,
        app: AppUid,
        service: &'a ServiceName,
    ) -> impl Iterator<Item = (&'a ReplicaId, &'a Mandate)> {
        self.mandates
            .of_app(app)
            .filter(move |(replica, m)| replica.service == *service && m.role().is_some())
    }

    fn next_to_wake(&self, app: AppUid, service: &ServiceName) -> Result<ReplicaId, ScaleHold> {
        let parked = self.range_of(app, service).filter(|(_, m)| m.is_parked());
        // A replica whose last copy still stops would have to wait for that.
        let best = parked
            .min_by_key(|(replica, m)| (m.role() == Some(Role::Spare), m.stage.may_run(), replica.index));
        best.map(|(replica, _)| replica.clone()).ok_or(ScaleHold::Ceiling)
    }

    fn next_to_park(&self, app: AppUid, service: &ServiceName, wanted: u32) -> Result<ReplicaId, ScaleHold> {
        let awake: Vec<_> = self.range_of(app, service).filter(|(_, m)| !m.is_parked()).collect();
        let has_spare = awake.iter().any(|(_, m)| m.role() == Some(Role::Spare));
        let role = if has_spare { Role::Spare } else { Role::First };
        let mut candidates: Vec<_> = awake.iter().filter(|(_, m)| m.role() == Some(role)).collect();
        if candidates.is_empty() {
            return Err(ScaleHold::Floor);
        }
        if self.brake.is_engaged() && Rule::BrakeParksNothing.is_enabled() {
            return Err(ScaleHold::Brake);
        }
        let ready = awake.iter().filter(|(_, m)| m.has_ready_copy());
        let proven: BTreeSet<u64> = ready.map(|(_, m)| m.placed.generation).collect();
        // A copy that has failed must stay in the home's sight, or the rollout would go on to the next.
        let is_settled = |m: &Mandate| {
            let proven_generation = m.range.as_ref().map(|range| range.proven_generation);
            let is_soaking = m.range.as_ref().is_some_and(|range| range.terms.is_soaking);
            m.change.outgoing.is_none()
                && !m.is_outdated()
                && !(is_soaking && awake.len() == 1)
                && (proven.contains(&m.spec.generation) || proven_generation == Some(m.spec.generation))
        };
        // A service that was a job until now has runs, and those are never cut short.
        candidates.retain(|(_, m)| !m.spec.is_job());
        candidates.retain(|(_, m)| is_settled(m) || !Rule::UnprovenCopyIsNotParked.is_enabled());
        let best = candidates.iter().max_by_key(|(replica, m)| (!m.is_serving(), replica.index));
        let (replica, m) = best.ok_or(ScaleHold::Rollout)?;
        let serving: u32 = awake.iter().map(|(_, m)| u32::from(m.is_serving())).sum();
        if m.is_serving() && serving <= wanted {
            return Err(ScaleHold::Unready);
        }
        Ok((*replica).clone())
    }

    fn set_parked(&mut self, now: BootTime, replica: &ReplicaId, is_parked: bool, out: &mut Vec<LeadOutput>) {
        let Some(m) = self.mandates.get(replica) else { return };
        let proven_generation = m.spec.generation;
        let state =
            m.range.as_deref().map(|state| RangeState { is_parked, proven_generation, ..state.clone() });
        self.set_range_state(now, replica, state, out);
    }

    /// Journals a mandate's part in its range, and begins the search for a node if that wakes it.
    fn set_range_state(
        &mut self,
        now: BootTime,
        replica: &ReplicaId,
        state: Option<RangeState>,
        out: &mut Vec<LeadOutput>,
    ) {
        let is_on_lost_node = self.owed.values().any(|copies| copies.contains_key(replica));
        let Some(m) = self.mandates.get_mut(replica) else { return };
        let was_parked = m.is_parked();
        m.range = state.map(Box::new);
        if was_parked != m.is_parked() {
            m.search.cause = Cause::Scaled;
            m.search.next_try = now;
            m.search.idle_since = None;
            m.search.unplaceable_reported = false;
            m.search.refused.clear();
            m.change.replace = ReplacePolicy::Keep;
            m.end_wait_for_data();
            // The brake holds back moves, and a replica that was parked cleanly moves nothing.
            m.holds.on_missing_node &= is_on_lost_node;
            self.unmet.remove(replica);
            self.awaited_room.remove(replica);
        }
        let record = m.record(replica);
        self.record(record, out);
    }

    /// Follows the terms of an offer for a known mandate.
    pub(super) fn follow_terms(&mut self, now: BootTime, offer: &Offer, out: &mut Vec<LeadOutput>) {
        let Some(m) = self.mandates.get(&offer.replica).filter(|m| !m.recalled) else { return };
        let known = m.range.as_deref();
        let state = match offer.first_range_state() {
            Some(offered) if known.is_some_and(|known| offered.terms.version < known.terms.version) => return,
            Some(RangeState { terms, .. }) => {
                let is_parked = m.is_parked() && terms.role() != Role::Floor;
                let proven_generation = known.map_or(0, |known| known.proven_generation);
                Some(RangeState { terms, is_parked, proven_generation })
            }
            // The home is about to recall such a replica, so it must not start.
            None if offer.spec.generation == KEEP_VERSION => return,
            None => None,
        };
        let wakes = m.is_parked() && !state.as_ref().is_some_and(|state| state.is_parked);
        let is_outdated = m.spec.generation < offer.spec.generation;
        if state.as_ref() != known {
            self.set_range_state(now, &offer.replica, state, out);
        }
        // It starts the version that has served, and takes the offered one only if that fits nowhere.
        if wakes && is_outdated {
            self.place_all(now, out);
        }
    }

    /// Returns `true` if a replica is parked, and must not take the version of an offer yet.
    pub(super) fn is_version_untried(&self, offer: &Offer) -> bool {
        let Some(m) = self.mandates.get(&offer.replica).filter(|m| m.is_parked()) else { return false };
        match m.role() {
            Some(Role::First) => offer.permission.0 == ReplacePolicy::Keep,
            _ => !offer.is_workload_proven(),
        }
    }

    /// Returns the state for the record of a mandate's new version. The first replica wakes to try that.
    pub(super) fn range_state_for_update(m: &Mandate) -> Option<RangeState> {
        let is_parked = m.is_parked() && m.role() != Some(Role::First);
        m.range.as_deref().map(|state| RangeState { is_parked, ..state.clone() })
    }

    /// Closes the copies of parked replicas. A new lead or a returning node may bring one at any time.
    pub(super) fn close_parked(&mut self, now: BootTime) {
        self.mandates.for_each_awake(|_, m| {
            if m.is_parked() && !matches!(m.stage, Stage::Closing(_)) && m.stage.close() {
                m.placed.next_send = now;
            }
        });
    }
}
