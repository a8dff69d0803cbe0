//! A lead's knowledge of the use of services: the weeks of its cluster's learner, and those that homes send with
//! their bid requests. None of it is journalled, because the learners keep it.

use std::collections::BTreeMap;
use std::sync::Arc;

use codeco_protocol::ids::{ReplicaId, ServiceName};
use codeco_protocol::messages::AppContext;
use codeco_protocol::units::{BootTime, Micros};
use codeco_protocol::usage::{Admission, BidUsage, Maturity, Program, ServiceKey, ServiceUsage, Week};
use codeco_protocol::workload::WorkloadSpec;

use super::Lead;

/// Maximum number of weeks from homes that a lead keeps.
const TOLD_MAX: usize = 1_024;
/// The time for which it keeps one. By then its own learner has the service's profile from a hub.
const TOLD_FOR: Micros = Micros::from_secs(2 * 3_600);

/// The weeks of a cluster's services. A lead that is given none at all does not learn.
pub type Weeks = Arc<BTreeMap<ServiceKey, Arc<Week>>>;

/// The weeks of a lead.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Learned {
    /// `None` if learning is off.
    own: Option<Weeks>,
    /// Weeks from homes, each with the time of its arrival.
    told: BTreeMap<ServiceKey, (Arc<Week>, BootTime)>,
}

/// The terms on which a replica's use counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct UsageTerms {
    pub(super) admission: Admission,
    /// The program that it is to run, if known.
    pub(super) program: Option<Program>,
}

impl UsageTerms {
    pub(super) fn of(spec: &WorkloadSpec) -> Self {
        Self { admission: spec.admission(), program: Some(spec.program()) }
    }

    pub(super) fn in_bid(usage: &BidUsage, replica: &ReplicaId) -> Self {
        let of_service = |it: &ServiceUsage| Self { admission: it.admission(), program: Some(it.program()) };
        usage.by_service.get(replica.service.as_str()).map_or_default(of_service)
    }

    pub(super) fn doubts(self, week: &Week) -> bool {
        week.is_in_doubt_for(self.program.unwrap_or(week.program))
    }
}

fn key_of(context: &AppContext, service: &ServiceName) -> ServiceKey {
    ServiceKey { namespace: context.namespace.clone(), app: context.name.clone(), service: service.clone() }
}

impl Learned {
    pub(super) fn is_on(&self) -> bool {
        self.own.is_some()
    }

    pub(super) fn has_weeks(&self) -> bool {
        self.own.as_ref().is_some_and(|own| !own.is_empty() || !self.told.is_empty())
    }

    /// Returns the week of a service. A site's own whole week counts most, because sites differ.
    pub(super) fn week(&self, context: &AppContext, service: &ServiceName) -> Option<&Arc<Week>> {
        let key = key_of(context, service);
        let own = self.own.as_ref()?.get(&key);
        let is_better = |told: &&Arc<Week>| own.is_none_or(|own| own.maturity < told.maturity);
        self.told.get(&key).map(|(week, _)| week).filter(is_better).or(own)
    }
}

impl Lead {
    /// Sets the weeks of the cluster's learner; `None` if learning is off.
    pub fn set_weeks(&mut self, weeks: Option<Weeks>) {
        // The elector repeats the same weeks at every step.
        if self.learned.own.as_ref().map(Arc::as_ptr) != weeks.as_ref().map(Arc::as_ptr) {
            self.learned.own = weeks;
            self.mandates.forget_loads();
        }
    }

    /// Drops the weeks from homes that have had their time.
    pub(super) fn expire_weeks(&mut self, now: BootTime) {
        let count = self.learned.told.len();
        self.learned.told.retain(|_, (_, since)| now.since(*since) < TOLD_FOR);
        if self.learned.told.len() < count {
            self.mandates.forget_loads();
        }
    }

    /// Keeps the profiles of a bid request, for the bid and for the offers that follow it.
    pub(super) fn learn_from_bid(&mut self, now: BootTime, context: &AppContext, usage: &BidUsage) {
        if !self.learned.is_on() {
            return;
        }
        let wall = self.wall(now);
        for (service, usage) in &usage.by_service {
            let week = usage.joined_profile().and_then(|profile| profile.week(wall));
            let week = week.filter(|week| week.maturity > Maturity::Short);
            let Some((service, week)) = ServiceName::new(service.as_str()).ok().zip(week) else { continue };
            let before = self.learned.week(context, &service).cloned();
            self.learned.told.insert(key_of(context, &service), (Arc::new(week), now));
            if self.learned.week(context, &service) != before.as_ref() && self.mandates.has_app_named(context)
            {
                self.mandates.forget_loads();
            }
            let told = &mut self.learned.told;
            if told.len() > TOLD_MAX {
                let oldest = told.iter().min_by_key(|(_, (_, since))| *since).map(|(key, _)| key.clone());
                oldest.and_then(|key| told.remove(&key));
                self.mandates.forget_loads();
            }
        }
    }
}
