//! One service's rollout in waves: the sites to admit, and the moments to soak, to go on and to stop.
//!
//! Every wave soaks, the last one too. Only a version that was complete before, as in a rollback, skips that one.
//!
//! No cluster is admitted while a replica moves between clusters, because it may get the new version there and
//! fill the wave. Broken replicas of later waves are updated first if they use up the budget that an
//! admitted cluster needs. Otherwise each would wait for the other.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::{RolloutPhase, SiteState, Wave};
use codeco_protocol::ids::ClusterName;
use codeco_protocol::units::BootTime;

use super::policy::Policy;
use super::sites::{Site, Survey};
use crate::rules::Rule;

/// The present facts about each site: its replicas, and its group.
pub(super) type Facts<'a> = BTreeMap<&'a ClusterName, (Survey, Option<&'a String>)>;

/// The reason why a rollout admits no site.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Halt {
    /// More sites have failed than are tolerated, or all of a wave.
    Failed,
    /// More sites have fallen silent after their admission than the wave holds.
    Silenced,
    /// Too many sites may have failed.
    Unready,
    /// A site has yet to report, and may have the version already.
    Unreported,
    /// A replica has no cluster yet, and may get the version there whatever the wave.
    Unplaced,
}

/// The state of a rollout. A restarted home derives it again from the copies and their picks.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct Run {
    pub(super) generation: u64,
    /// Index of the current wave.
    pub(super) wave: usize,
    /// The latest wave that has admitted a site.
    pub(super) announced: Option<usize>,
    pub(super) soaking_since: Option<BootTime>,
    /// True from the end of the last wave's soak until another site is admitted.
    pub(super) has_soaked: bool,
    /// True if the journal shows that this version was complete once.
    pub(super) has_soaked_before: bool,
    pub(super) halt: Option<Halt>,
    /// True while deselected places keep their copies, because the version serves nowhere.
    pub(super) keeps_deselected: bool,
    /// True while a replica is on its way to a cluster, where it may get the version whatever the wave.
    pub(super) awaits_placement: bool,
    /// True while an admitted site waits for a disruption budget that broken copies of other sites use up.
    pub(super) awaits_repair: bool,
    /// The groups in which the change spares every site. Their waves are passed over.
    pub(super) spared_groups: BTreeSet<String>,
    pub(super) phase: RolloutPhase,
    pub(super) sites: BTreeMap<ClusterName, Site>,
}

fn is_in(wave: &Wave, group: Option<&String>) -> bool {
    match wave {
        Wave::Group(name) => group == Some(name),
        Wave::Count(_) | Wave::Percent(_) => true,
    }
}

/// Returns the number of sites that a wave holds.
fn size(wave: &Wave, facts: &Facts<'_>) -> usize {
    wave.size(facts.len()).unwrap_or_else(|| facts.values().filter(|(_, group)| is_in(wave, *group)).count())
}

impl Run {
    pub(super) fn count(&self, state: SiteState) -> usize {
        self.sites.values().filter(|site| site.state == state).count()
    }

    pub(super) fn owes_soak(&self) -> bool {
        !self.has_soaked && !self.has_soaked_before && Rule::LastWaveSoaks.is_enabled()
    }

    /// Counts the sites that have the version or are getting it. A site that is off does not count.
    fn reached(&self) -> usize {
        self.sites.values().filter(|site| site.is_reached()).count()
    }

    /// Iterates over the sites that a wave may take. `sites` and `facts` have the same keys.
    fn of_wave<'a>(
        &'a self,
        wave: &'a Wave,
        facts: &'a Facts<'_>,
    ) -> impl Iterator<Item = (&'a Site, &'a Survey)> {
        let all = self.sites.values().zip(facts.values());
        all.filter(|(_, (_, group))| is_in(wave, *group)).map(|(site, (survey, _))| (site, survey))
    }

    /// Takes the next step. Returns the sites that it has admitted.
    pub(super) fn advance(&mut self, now: BootTime, policy: &Policy, facts: &Facts<'_>) -> Vec<ClusterName> {
        // A new service has no site at first, and an automatic rollback must learn that its first copies fail.
        let has_yet_to_begin = policy.rolls_back && self.sites.is_empty();
        self.sites.retain(|cluster, _| facts.contains_key(cluster));
        for (cluster, (survey, _)) in facts {
            if !self.sites.contains_key(*cluster) {
                self.sites.insert((*cluster).clone(), Site::default());
            }
            if let Some(site) = self.sites.get_mut(*cluster) {
                site.observe(now, policy, survey);
            }
        }
        self.keeps_deselected = facts.values().any(|(survey, _)| survey.deselected > 0);
        self.skip_filled_waves(policy, facts);
        // A copy that fails after the end of a rollout does not reopen it.
        let was_complete = self.phase == RolloutPhase::Complete && !has_yet_to_begin;
        let is_everywhere =
            facts.values().all(|(survey, _)| survey.is_updated() || (was_complete && !survey.has_work()));
        self.halt = self.find_halt(policy, facts);
        if self.halt != Some(Halt::Failed) || was_complete {
            for site in self.sites.values_mut() {
                site.has_shown_failure = false;
            }
        }
        self.soak(now, policy, facts);
        let has_passed = (facts.is_empty() || !self.owes_soak())
            && !self.awaits_placement
            && self.count(SiteState::Failed) == 0;
        if is_everywhere && (was_complete || has_passed) {
            (self.halt, self.soaking_since, self.phase) = (None, None, RolloutPhase::Complete);
            return Vec::new();
        }
        let admitted = if self.halt.is_none() { self.admit(policy, facts) } else { Vec::new() };
        self.phase = match self.halt {
            Some(Halt::Failed | Halt::Silenced) => RolloutPhase::Stopped,
            _ if self.soaking_since.is_some() => RolloutPhase::Soaking,
            _ if self.count(SiteState::Updating) > 0 => RolloutPhase::Updating,
            _ => RolloutPhase::Waiting,
        };
        admitted
    }

    /// Moves on to the last wave that is full already, as after a restart of the home; its soak starts anew.
    /// Copies that a rollback has left alone have soaked for long, so it passes the waves that they fill.
    fn skip_filled_waves(&mut self, policy: &Policy, facts: &Facts<'_>) {
        let last_filled_by = |sites: usize| {
            let is_filled =
                |wave: &Wave| wave.size(facts.len()).is_some_and(|size| (1..=sites).contains(&size));
            policy.waves.iter().rposition(is_filled)
        };
        let reached = self.reached();
        // A replica that changes its cluster may overfill a wave that is under way, which must soak all the same.
        let is_overfull = self.announced.is_none()
            && policy.waves.get(self.wave).is_some_and(|wave| reached > size(wave, facts));
        let proven =
            facts.values().filter(|(s, _)| s.is_reachable && s.restored > 0 && s.serving > 0).count();
        let wave = last_filled_by(reached)
            .filter(|_| is_overfull)
            .max(last_filled_by(proven).map(|wave| wave + 1))
            .unwrap_or(0)
            .min(policy.waves.len().saturating_sub(1));
        if wave > self.wave {
            (self.wave, self.soaking_since) = (wave, None);
        }
        while self.wave + 1 < policy.waves.len()
            && matches!(&policy.waves[self.wave], Wave::Group(name) if self.spared_groups.contains(name))
        {
            self.wave += 1;
            self.soaking_since = None;
        }
    }

    fn find_halt(&self, policy: &Policy, facts: &Facts<'_>) -> Option<Halt> {
        let wave = policy.waves.get(self.wave)?;
        let (failed, size) = (self.count(SiteState::Failed), size(wave, facts));
        let failed_in_wave = self.of_wave(wave, facts).filter(|(site, _)| site.state == SiteState::Failed);
        // Replacing silent sites without end would hand a version that cuts sites off to all of them.
        let silenced = self.sites.values().filter(|site| site.was_admitted && site.state == SiteState::Off);
        if failed > policy.failures_max
            || (!self.is_proven(wave, facts) && failed_in_wave.count() >= size.max(1))
        {
            Some(Halt::Failed)
        } else if !matches!(wave, Wave::Group(_)) && silenced.count() > size.max(policy.failures_max) {
            Some(Halt::Silenced)
        } else if failed + self.count(SiteState::Unready) > policy.failures_max {
            Some(Halt::Unready)
        } else if self.count(SiteState::Unknown) > 0 {
            Some(Halt::Unreported)
        } else if self.awaits_placement {
            Some(Halt::Unplaced)
        } else {
            None
        }
    }

    /// Returns `true` if the version serves at a site of the wave that can be reached. A vacated place
    /// counts, because the version served elsewhere before.
    fn is_proven(&self, wave: &Wave, facts: &Facts<'_>) -> bool {
        self.of_wave(wave, facts)
            .any(|(site, survey)| site.state == SiteState::Updated && survey.serving + survey.vacated > 0)
    }

    /// Starts or cancels the wave's soak, and opens the next wave at its end.
    fn soak(&mut self, now: BootTime, policy: &Policy, facts: &Facts<'_>) {
        let Some(wave) = policy.waves.get(self.wave) else { return };
        if self.soaking_since.is_some() && self.is_only_scaling_up(facts) {
            return;
        }
        let is_last = self.wave + 1 == policy.waves.len();
        // Sites that a later wave would take may have got the version with their first replicas.
        let is_everywhere = !facts.is_empty() && self.count(SiteState::Updated) == facts.len();
        let is_needed = self.owes_soak() || !(is_last || is_everywhere);
        let is_healthy = matches!(self.halt, None | Some(Halt::Unreported | Halt::Unplaced))
            && self.is_proven(wave, facts);
        let is_settled =
            is_healthy && self.count(SiteState::Updating) == 0 && self.is_full(policy, wave, facts);
        if !is_needed || !(is_everywhere || is_settled) {
            self.soaking_since = None;
            return;
        }
        let since = *self.soaking_since.get_or_insert(now);
        if now.since(since) < policy.soak || self.halt.is_some() {
            return;
        }
        let reached = self.reached();
        let adds_sites = |wave: &Wave| wave.size(facts.len()).is_none_or(|size| size > reached);
        let next = (self.wave + 1..policy.waves.len()).find(|next| adds_sites(&policy.waves[*next]));
        let next = next.filter(|_| !is_everywhere);
        self.has_soaked = next.is_none();
        self.wave = next.unwrap_or(policy.waves.len() - 1);
        self.soaking_since = None;
    }

    /// Returns `true` if the current wave has all the sites that it waits for.
    fn is_full(&self, policy: &Policy, wave: &Wave, facts: &Facts<'_>) -> bool {
        let is_last = self.wave + 1 == policy.waves.len();
        let reached = self.reached();
        match wave.size(facts.len()) {
            // A numbered wave takes any site, so waiting until it is full holds nobody up. Its soak goes on while
            // a minority falls silent, or that of a large wave would never end.
            Some(size) if !is_last => reached >= size || (self.soaking_since.is_some() && 2 * reached > size),
            _ => !self.of_wave(wave, facts).any(|(site, _)| site.state == SiteState::Due),
        }
    }

    /// Returns `true` if added replicas are all that is not known to be ready. A soak then neither begins anew nor ends.
    fn is_only_scaling_up(&self, facts: &Facts<'_>) -> bool {
        let sites = self.sites.values().zip(facts.values());
        let mut unsettled = sites
            .filter(|(site, _)| matches!(site.state, SiteState::Unready | SiteState::Unknown))
            .peekable();
        !matches!(self.halt, Some(Halt::Failed | Halt::Silenced))
            && unsettled.peek().is_some()
            && unsettled.all(|(_, (survey, _))| survey.is_scaling_up())
            && Rule::ScalingKeepsTheSoak.is_enabled()
    }

    /// Admits the due sites of the groups so far, and others up to the size of the wave.
    fn admit(&mut self, policy: &Policy, facts: &Facts<'_>) -> Vec<ClusterName> {
        let Some(wave) = policy.waves.get(self.wave) else { return Vec::new() };
        let is_in_open_group = |group: Option<&String>| {
            policy.waves[..=self.wave].iter().any(|wave| matches!(wave, Wave::Group(_)) && is_in(wave, group))
        };
        let size = wave.size(facts.len()).filter(|_| self.soaking_since.is_none()).unwrap_or(0);
        let is_last = self.wave + 1 == policy.waves.len();
        let taken = self.sites.values().filter(|site| site.takes_a_place()).count();
        let room = if is_last { facts.len() } else { size.saturating_sub(taken) };
        let mut due: Vec<_> = (self.sites.iter_mut().zip(facts.values()))
            .filter(|((_, site), (survey, _))| site.state == SiteState::Due && survey.has_work())
            .map(|((cluster, site), (survey, group))| (cluster, site, survey, is_in_open_group(*group)))
            .collect();
        // After the groups come sites that an earlier rollout has broken, then those that this one has begun.
        due.sort_by_key(|(_, site, survey, is_in_group)| {
            (!is_in_group, !survey.is_down, !(site.was_admitted || survey.serving > 0))
        });
        let mut admitted = Vec::new();
        for (cluster, site, _, is_in_group) in due {
            if is_in_group || admitted.len() < room {
                (site.state, site.is_admitted, site.was_admitted) = (SiteState::Updating, true, true);
                admitted.push(cluster.clone());
                self.has_soaked = false;
                if is_last {
                    self.soaking_since = None;
                }
            }
        }
        admitted
    }
}
