//! The core: decides which clusters get the add-on, lose it, or get a new template.
//!
//! All progress is in the records. The planner itself keeps only timers, and losing them only delays a step.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::units::{BootTime, Micros, WallTime};

use super::plan::Plan;
use super::record::{Installed, Record, Stage};
use crate::ocm::clusters::GRACE;

/// Maximum number of clusters in a wave after the canaries.
pub(super) const WAVE_MAX: usize = 50;
/// Time for which a cluster's agents must be ready without a restart. It exposes those that crash soon after their
/// start, and lets OCM's probe of the pods catch up.
pub(super) const STEADY: Micros = Micros::from_secs(30);
/// Time after its start in which a hub declares no failure, because agents are still connecting.
pub(super) const PATIENCE: Micros = Micros::from_secs(60);
/// Time for which the canaries must have been the same before a wave begins. OCM writes a placement's decisions one
/// by one, so for a moment any cluster may be in the wrong group.
pub(super) const CANARIES_SETTLE: Micros = Micros::from_secs(3);

/// OCM's relation to a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    Available,
    /// OCM does not reach it, or does not accept it.
    CutOff,
    /// Its `ManagedCluster` is being deleted.
    Detaching,
    /// It has no `ManagedCluster`.
    Unknown,
}

/// The agents of a cluster, if all that live are ready and of one template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Agents {
    pub(super) template: String,
    /// Start of the youngest.
    pub(super) started: WallTime,
}

/// One cluster, as OCM and the fleet describe it.
#[derive(Debug, Clone)]
pub(super) struct Site {
    pub(super) standing: Standing,
    /// Index of its decision group, if the placement selects it.
    pub(super) group: Option<u32>,
    pub(super) is_canary: bool,
    /// True if it is labelled to get `ManifestWork`s in place of agents.
    pub(super) takes_works: bool,
    pub(super) installed: Installed,
    pub(super) agents: Option<Agents>,
}

/// All clusters, at one moment.
#[derive(Debug, Clone, Default)]
pub(super) struct Survey {
    pub(super) sites: BTreeMap<String, Site>,
    /// False if the placement has no decision, not even an empty one: it may be misnamed.
    pub(super) is_decided: bool,
}

/// A change of one cluster's add-on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Action {
    Create(Record),
    /// Names the template that the cluster has already.
    Keep(Record),
    /// Enters the record's stage.
    Advance(Record),
    Remove,
}

/// A cluster's state with respect to the plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    Current,
    Installing,
    /// Its first agents have missed the deadline.
    NotJoined,
    Updating,
    Failed,
    /// It has another template, and waits for its wave.
    Waiting,
    /// It is left out until OCM reaches it.
    CutOff,
    Held,
}

/// The reason why no further cluster gets the plan's template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Stop {
    CanariesFailed(Vec<String>),
    TooManyFailed {
        allowed: usize,
    },
    /// None of these canaries can try the template.
    CanariesAbsent(Vec<String>),
}

/// The state of the rollout, according to the records.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Progress {
    clusters: BTreeMap<State, Vec<String>>,
    pub(super) stop: Option<Stop>,
}

impl Progress {
    /// Returns the names of the clusters in a state, in order.
    pub(super) fn of(&self, state: State) -> &[String] {
        self.clusters.get(&state).map_or(&[], Vec::as_slice)
    }

    fn has(&self, state: State) -> bool {
        !self.of(state).is_empty()
    }
}

/// The result of one round.
#[derive(Debug)]
pub(super) struct Decision {
    /// By cluster.
    pub(super) actions: BTreeMap<String, Action>,
    pub(super) progress: Progress,
}

/// One moment on both clocks. Records have wall times, because other hubs read them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Now {
    pub(super) boot: BootTime,
    pub(super) wall: WallTime,
}

impl Now {
    fn record(self, template: &str, stage: Stage) -> Record {
        Record { template: template.to_owned(), stage, since: self.wall }
    }

    fn is_overdue(self, record: &Record, plan: &Plan) -> bool {
        self.wall.0.saturating_sub(record.since.0) >= plan.deadline.0 / 1_000
    }
}

/// The timers of the rollout.
#[derive(Debug, Default)]
pub(super) struct Planner {
    began: Option<BootTime>,
    /// The clusters that have the add-on and are not selected, with the time since then.
    unselected: BTreeMap<String, BootTime>,
    /// The agents that are ready but not yet recorded as running, with the time since then.
    ready: BTreeMap<String, (Agents, BootTime)>,
    /// The canaries, with the time of their last change.
    canaries: Option<(BTreeSet<String>, BootTime)>,
}

impl Planner {
    /// Returns the next changes. An action that was not carried out is returned again.
    pub(super) fn decide(&mut self, now: Now, plan: &Plan, survey: &Survey) -> Decision {
        let progress = assess(now, plan, survey);
        // A later action for a cluster replaces an earlier one.
        let mut actions = installations(now, plan, survey, &progress);
        actions.extend(self.verdicts(now, plan, survey));
        if self.have_canaries_settled(now.boot, survey) {
            let update = Action::Advance(now.record(&plan.template, Stage::Updating));
            actions.extend(next_wave(survey, &progress).into_iter().map(|name| (name, update.clone())));
        }
        actions.extend(self.removals(now.boot, survey).into_iter().map(|name| (name, Action::Remove)));
        Decision { actions, progress }
    }

    /// Returns the records of agents that have proved to run, or have missed their deadline.
    fn verdicts(&mut self, now: Now, plan: &Plan, survey: &Survey) -> Vec<(String, Action)> {
        let is_patient = now.boot.since(*self.began.get_or_insert(now.boot)) < PATIENCE.min(plan.deadline);
        let ready_before = std::mem::take(&mut self.ready);
        let mut verdicts = Vec::new();
        for (name, site) in &survey.sites {
            let Some(record) = site.installed.record().filter(|it| it.stage != Stage::Running) else {
                continue;
            };
            let mut is_promising = false;
            if let Some(agents) = site.agents.as_ref().filter(|agents| agents.template == record.template) {
                let before = ready_before.get(name);
                let since = before.filter(|(seen, _)| seen == agents).map_or(now.boot, |(_, since)| *since);
                self.ready.insert(name.clone(), (agents.clone(), since));
                if now.boot.since(since) >= STEADY {
                    verdicts
                        .push((name.clone(), Action::Advance(now.record(&record.template, Stage::Running))));
                }
                is_promising = before.is_none_or(|(seen, _)| seen == agents);
            }
            if record.stage == Stage::Updating && now.is_overdue(record, plan) && !is_promising && !is_patient
            {
                verdicts.push((name.clone(), Action::Advance(now.record(&record.template, Stage::Failed))));
            }
        }
        verdicts
    }

    fn have_canaries_settled(&mut self, now: BootTime, survey: &Survey) -> bool {
        let present: BTreeSet<String> = canaries(survey).cloned().collect();
        let unchanged = self.canaries.take().filter(|(before, _)| *before == present);
        let since = unchanged.map_or(now, |(_, since)| since);
        self.canaries = Some((present, since));
        now.since(since) >= CANARIES_SETTLE
    }

    /// Returns the clusters that lose the add-on. A cluster that moves between decisions is in none for a moment, and
    /// one that is cut off may be in none for long.
    fn removals(&mut self, now: BootTime, survey: &Survey) -> Vec<String> {
        let unselected_before = std::mem::take(&mut self.unselected);
        let mut removals = Vec::new();
        for (name, site) in &survey.sites {
            if site.group.is_some() || matches!(site.installed, Installed::Missing | Installed::Leaving) {
                continue;
            }
            // Both are an operator's word about this very cluster, so they need no grace.
            if site.standing == Standing::Detaching || (site.takes_works && survey.is_decided) {
                removals.push(name.clone());
            } else if survey.is_decided && site.standing != Standing::CutOff {
                let since = unselected_before.get(name).copied().unwrap_or(now);
                self.unselected.insert(name.clone(), since);
                removals.extend((now.since(since) >= GRACE).then(|| name.clone()));
            }
        }
        removals
    }
}

/// Returns the canaries that take part in updates.
fn canaries(survey: &Survey) -> impl Iterator<Item = &String> {
    let takes_part = |site: &Site| site.is_canary && is_attached(site) && site.installed.record().is_some();
    survey.sites.iter().filter(move |(_, site)| takes_part(site)).map(|(name, _)| name)
}

fn is_attached(site: &Site) -> bool {
    matches!(site.standing, Standing::Available | Standing::CutOff)
}

fn state_of(now: Now, plan: &Plan, site: &Site) -> Option<State> {
    if site.installed == Installed::Held {
        return Some(State::Held);
    }
    let record = site.installed.record()?;
    let stage = (record.template == plan.template).then_some(record.stage);
    Some(match stage {
        Some(Stage::Running) => State::Current,
        // An update that takes its clusters off the network must stop too, so these count even if cut off.
        Some(Stage::Updating) => State::Updating,
        Some(Stage::Failed) => State::Failed,
        _ if site.standing == Standing::CutOff => State::CutOff,
        Some(Stage::Adopted | Stage::Installing) if now.is_overdue(record, plan) => State::NotJoined,
        Some(Stage::Adopted | Stage::Installing) => State::Installing,
        None => State::Waiting,
    })
}

fn assess(now: Now, plan: &Plan, survey: &Survey) -> Progress {
    let mut progress = Progress::default();
    for (name, site) in survey.sites.iter().filter(|(_, site)| is_attached(site)) {
        if let Some(state) = state_of(now, plan, site) {
            progress.clusters.entry(state).or_default().push(name.clone());
        }
    }
    progress.stop = stop(plan, survey, &progress);
    progress
}

fn canaries_among(survey: &Survey, names: &[String]) -> Vec<String> {
    names.iter().filter(|name| survey.sites[*name].is_canary).cloned().collect()
}

fn stop(plan: &Plan, survey: &Survey, progress: &Progress) -> Option<Stop> {
    let failed = progress.of(State::Failed);
    let failed_canaries = canaries_among(survey, failed);
    if !failed_canaries.is_empty() {
        return Some(Stop::CanariesFailed(failed_canaries));
    }
    let updated = progress.of(State::Current).len() + progress.of(State::Updating).len() + failed.len();
    let allowed = plan.max_failures.among(updated);
    if failed.len() > allowed {
        return Some(Stop::TooManyFailed { allowed });
    }
    let is_canary_left = [State::Waiting, State::Updating, State::Installing]
        .into_iter()
        .any(|state| !canaries_among(survey, progress.of(state)).is_empty());
    let all: Vec<String> = canaries(survey).cloned().collect();
    let is_stuck = progress.has(State::Waiting) && !progress.has(State::Current) && !is_canary_left;
    (is_stuck && !all.is_empty()).then_some(Stop::CanariesAbsent(all))
}

/// Returns the clusters that get the plan's template now: the canaries, or else some of the first decision group.
fn next_wave(survey: &Survey, progress: &Progress) -> Vec<String> {
    if progress.stop.is_some() {
        return Vec::new();
    }
    let waiting = progress.of(State::Waiting);
    let waiting_canaries = canaries_among(survey, waiting);
    let is_untried = !progress.has(State::Current) && canaries(survey).next().is_some();
    if !waiting_canaries.is_empty() || is_untried || progress.has(State::Updating) {
        return waiting_canaries;
    }
    let group = |name: &String| survey.sites[name].group.unwrap_or(u32::MAX);
    let first = waiting.iter().map(group).min();
    waiting.iter().filter(|name| Some(group(name)) == first).take(WAVE_MAX).cloned().collect()
}

/// Returns the template for a new cluster: the plan's once it has passed the canaries, else the one that most run.
fn proven_template<'a>(plan: &'a Plan, survey: &'a Survey, progress: &Progress) -> &'a str {
    let is_on_trial = [State::Waiting, State::Updating]
        .into_iter()
        .any(|state| !canaries_among(survey, progress.of(state)).is_empty());
    if progress.has(State::Current) && progress.stop.is_none() && !is_on_trial {
        return &plan.template;
    }
    let mut counts = BTreeMap::<&str, usize>::new();
    for record in survey.sites.values().filter_map(|site| site.installed.record()) {
        if record.template != plan.template && matches!(record.stage, Stage::Running | Stage::Adopted) {
            *counts.entry(&record.template).or_default() += 1;
        }
    }
    counts
        .into_iter()
        .max_by_key(|(_, count)| *count)
        .map_or(plan.template.as_str(), |(template, _)| template)
}

/// Returns the actions that give each selected cluster an add-on, and each add-on a template. They wait for no wave.
fn installations(now: Now, plan: &Plan, survey: &Survey, progress: &Progress) -> BTreeMap<String, Action> {
    let first = now.record(proven_template(plan, survey, progress), Stage::Installing);
    let action = |site: &Site| match &site.installed {
        Installed::Missing => site.group.map(|_| Action::Create(first.clone())),
        Installed::Unrecorded(None) => Some(Action::Advance(first.clone())),
        Installed::Unrecorded(Some(template)) => Some(Action::Keep(now.record(template, Stage::Adopted))),
        Installed::Unnamed(record) => Some(Action::Keep(record.clone())),
        Installed::Leaving | Installed::Held | Installed::Recorded(_) => None,
    };
    let attached = survey.sites.iter().filter(|(_, site)| is_attached(site));
    attached.filter_map(|(name, site)| Some((name.clone(), action(site)?))).collect()
}
