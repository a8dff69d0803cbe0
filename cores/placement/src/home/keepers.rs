//! The choice of an application's keepers.
//!
//! In a small fleet all applications go to the first members in the order of preference. In a large one a
//! hash of the uid spreads them over the members outside the home's own cluster, as consecutive ones: members
//! that are next to each other in that order are connected, and so agree on an adopter. An application that
//! runs in one group of clusters is kept in that group, which can then adopt it while it is cut off.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::demands::GROUP_LABEL;
use codeco_protocol::ids::{AppUid, MemberId};
use codeco_protocol::units::{BootTime, Micros};

use super::adoption::weight;
use super::pacing::SMALL_FLEET_MAX;
use super::{App, Home, KEEPERS};
use crate::rules::Rule;

/// Maximum number of candidates among which the first ones keep everything.
const FEW_CANDIDATES_MAX: usize = 8;

/// Time for which a starting home of a large fleet keeps absent keepers. Sites return over many seconds, and
/// the first ones would get the backups of all others.
const RETURN_WAIT: Micros = Micros::from_secs(30);

/// The members that are available as keepers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Keepers {
    /// In order of preference.
    list: Vec<MemberId>,
    /// The position of each in `list`.
    ranks: BTreeMap<MemberId, usize>,
    /// True once any has been available in this life.
    has_had_any: bool,
    /// The end of `RETURN_WAIT`, while it lasts.
    pub(super) awaited_until: Option<BootTime>,
}

impl Keepers {
    pub(super) fn contains(&self, member: &MemberId) -> bool {
        self.ranks.contains_key(member)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }
}

impl Home {
    /// Updates the available keepers, and wakes the applications whose keepers may change.
    pub(super) fn handle_keepers(&mut self, now: BootTime, list: Vec<MemberId>) {
        if list == self.keepers.list {
            return;
        }
        let ranks = list.iter().enumerate().map(|(rank, member)| (*member, rank)).collect();
        let begins_wait = !self.keepers.has_had_any && self.index.keepers.key_count() > SMALL_FLEET_MAX;
        let awaited_until = self.keepers.awaited_until.or(begins_wait.then(|| now + RETURN_WAIT));
        let keepers = Keepers { list, ranks, has_had_any: true, awaited_until };
        let before = std::mem::replace(&mut self.keepers, keepers);
        self.wake_unkept();
        let after = &self.keepers;
        if before.list.len().min(after.list.len()) <= FEW_CANDIDATES_MAX {
            return self.agenda.wake_all(self.apps.keys().copied());
        }
        let gone = before.list.iter().filter(|member| !after.contains(member));
        for member in gone.chain(after.list.iter().filter(|member| !before.contains(member))) {
            self.agenda.wake_all(self.index.keepers.apps_of(member));
        }
    }

    /// Wakes the applications that lack a keeper. The fleet's rules may allow only hubs and certain leads, and those
    /// have changed.
    pub(super) fn wake_unkept(&mut self) {
        if self.fleet_rules.is_none() {
            return;
        }
        let keepers = &self.keepers;
        let is_unkept =
            |app: &App| app.backup_recipients.iter().filter(|it| keepers.contains(it)).count() < KEEPERS;
        self.agenda.wake_all(self.apps.iter().filter(|(_, app)| is_unkept(app)).map(|(uid, _)| *uid));
    }

    /// Ends the wait for absent keepers if it is over, and wakes their applications.
    pub(super) fn end_wait_for_keepers(&mut self, now: BootTime) {
        if self.keepers.awaited_until.take_if(|until| *until <= now).is_some() {
            for member in self.needed_members().iter().filter(|member| !self.keepers.contains(member)) {
                self.agenda.wake_all(self.index.keepers.apps_of(member));
            }
        }
    }

    /// Returns the members that should have the application's backup and lack its current revision.
    pub(super) fn outdated_keepers(&self, uid: AppUid, app: &App) -> Vec<MemberId> {
        let (progress, is_available) = (&app.backup, |member: &&MemberId| self.keepers.contains(member));
        // Prefer members that already have an older backup, to keep the number of keepers low.
        let existing = app.backup_recipients.iter().chain(progress.acked.keys()).filter(is_available);
        let mut chosen: Vec<MemberId> = existing.copied().collect();
        if self.keepers.list.len() <= FEW_CANDIDATES_MAX {
            chosen.sort_unstable_by_key(|member| self.keepers.ranks.get(member));
        } else {
            // The order of a long list changes without waking anything, so it must not matter here.
            chosen.sort_unstable();
        }
        chosen.dedup();
        chosen.truncate(KEEPERS);
        // An application that is unchanged since the start loses nothing by the wait for its keepers.
        let may_wait = app.inherited
            && progress.revision == self.config.first_revision
            && app.backup_recipients.len() >= KEEPERS;
        if !(may_wait && self.keepers.awaited_until.is_some()) {
            self.add_fresh_keepers(uid, app, &mut chosen);
        }
        // The former home gets a backup until it acknowledges one: receiving it makes that home retire.
        // After an operator's take-over the former home may never return, so send only while it is available.
        let former = app.former_home.iter().filter(|member| !app.taken_over || is_available(member));
        // A former standby can still adopt the application, so its backup must not fall behind.
        let is_owed = app.deleting || Rule::NewestBackupPrevails.is_enabled();
        let adopters = app.possible_adopters.keys().filter(|member| is_owed && is_available(member));
        let is_outdated = |member: &&MemberId| {
            progress.acked.get(member).is_none_or(|(revision, _)| *revision < progress.revision)
        };
        let outdated: BTreeSet<_> = chosen.iter().chain(former).chain(adopters).filter(is_outdated).collect();
        outdated.into_iter().copied().collect()
    }

    /// Fills `chosen` up to [`KEEPERS`] members, as far as there are candidates.
    pub(super) fn add_fresh_keepers(&self, uid: AppUid, app: &App, chosen: &mut Vec<MemberId>) {
        if chosen.len() >= KEEPERS {
            return;
        }
        let (list, outside) = (&self.allowed_keepers(app, &self.keepers.list), &self.peers.overview.outside);
        let mut ring: Vec<MemberId> =
            list.iter().filter(|member| outside.contains(member)).copied().collect();
        let first = if ring.len() <= FEW_CANDIDATES_MAX {
            ring.clone_from(list);
            0
        } else {
            let leads = self.leads_of_group(app);
            if ring.iter().filter(|member| leads.contains(member)).count() >= KEEPERS {
                ring.retain(|member| leads.contains(member));
            }
            // A replacement is the neighbour of the keeper that remains.
            let remaining = ring.iter().position(|member| chosen.contains(member));
            let hashed = weight(uid, MemberId(0)) % ring.len() as u64;
            remaining.unwrap_or_else(|| usize::try_from(hashed).unwrap_or(0))
        };
        for member in ring.iter().cycle().skip(first).take(ring.len()) {
            if chosen.len() < KEEPERS && !chosen.contains(member) {
                chosen.push(*member);
            }
        }
    }

    /// Returns the leads of the one group in which the application runs; empty if there is no such group.
    /// Before it is placed, its selectors tell.
    fn leads_of_group(&self, app: &App) -> BTreeSet<MemberId> {
        let mandates = app.replicas.values().filter_map(|replica| replica.mandate.as_ref());
        let mut groups: BTreeSet<Option<&String>> =
            mandates.map(|held| self.clusters.get(&held.cluster)?.labels.get(GROUP_LABEL)).collect();
        if groups.is_empty() {
            for service in &app.spec.services {
                if service.cluster_selector.is_empty() {
                    return BTreeSet::new();
                }
                let selected = self.clusters.values().filter(|facts| facts.missing_label(service).is_none());
                groups.extend(selected.map(|facts| facts.labels.get(GROUP_LABEL)));
            }
        }
        let (Some(Some(group)), 1) = (groups.first(), groups.len()) else { return BTreeSet::new() };
        let in_group = self.clusters.values().filter(|facts| facts.labels.get(GROUP_LABEL) == Some(group));
        in_group.map(|facts| facts.lead).collect()
    }
}
