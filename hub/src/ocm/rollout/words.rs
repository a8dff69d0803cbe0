//! The rollout in events, checks of `codeco doctor`, and metrics.

use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::{Metric, catalog};
use codeco_protocol::api::{CheckView, EventType, Verdict};

use super::plan::{CANARY_LABEL, Plan};
use super::planner::{Action, Progress, State, Stop};
use super::record::Stage;
use crate::ocm::findings::Finding;

/// Name of the check.
pub(super) const CHECK: &str = "add-on agents";
const METHOD: &str = "compared the clusters' add-ons with the agents that run";
/// Maximum number of clusters that a sentence names.
const NAMED_MAX: usize = 8;
const LOOK: &str = "look at the pods of codeco-node-agent there";
const GO_BACK: &str = "to go back, run `codeco install ocm` with the earlier image and options";

/// Each state, with its value of the metric's label and its words.
const STATES: [(State, &str, &str); 8] = [
    (State::Current, "current", "up to date"),
    (State::Installing, "installing", "installing"),
    (State::NotJoined, "not_joined", "not joined"),
    (State::Updating, "updating", "updating"),
    (State::Failed, "failed", "failed"),
    (State::Waiting, "waiting", "waiting"),
    (State::CutOff, "cut_off", "cut off"),
    (State::Held, "held", "held by an operator"),
];

fn named(clusters: &[String]) -> String {
    let first = clusters[..clusters.len().min(NAMED_MAX)].join(", ");
    match clusters.len().saturating_sub(NAMED_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// Returns the check of a rollout, with an event if it has stopped or a cluster has not joined. A failed update has an
/// event of its own.
pub(super) fn finding(plan: &Plan, progress: &Progress) -> Finding {
    let check = check(plan, progress);
    if progress.stop.is_some() {
        return Finding::announced("AddonUpdateStopped", check);
    }
    let absent = progress.of(State::NotJoined);
    let event = (!absent.is_empty()).then(|| {
        ("AddonNotRunning", format!("the first agents of {} have missed their deadline", named(absent)))
    });
    Finding { check, event }
}

/// Returns the check of a rollout.
pub(super) fn check(plan: &Plan, progress: &Progress) -> CheckView {
    if let Some(stop) = &progress.stop {
        return stopped(plan, progress, stop);
    }
    let part = |(state, _, words): (State, &str, &str)| match (state, progress.of(state)) {
        (_, []) => None,
        (State::Current | State::Waiting, clusters) => Some(format!("{} {words}", clusters.len())),
        (_, clusters) => Some(format!("{words}: {}", named(clusters))),
    };
    let parts: Vec<String> = STATES.into_iter().filter_map(part).collect();
    let summary = if parts.is_empty() { "no cluster has the add-on".to_owned() } else { parts.join("; ") };
    let is_well = progress.of(State::Failed).is_empty() && progress.of(State::NotJoined).is_empty();
    let verdict = if is_well { Verdict::Ok } else { Verdict::Warning };
    CheckView::new(CHECK, verdict, METHOD, format!("{}: {summary}", plan.template))
        .with_fix(format!("{LOOK}, and at their path to the hub's UDP port"))
}

fn stopped(plan: &Plan, progress: &Progress, stop: &Stop) -> CheckView {
    let (cause, way_on) = match stop {
        Stop::CanariesFailed(canaries) => (
            format!("its agents do not run in the canary {}", named(canaries)),
            format!("{LOOK}; it goes on once they run, or without the cluster's label {CANARY_LABEL}"),
        ),
        Stop::TooManyFailed { allowed } => (
            format!("its agents do not run in {}, and {allowed} may fail", named(progress.of(State::Failed))),
            format!("{LOOK}; it goes on once they run, or with a higher --max-failures"),
        ),
        Stop::CanariesAbsent(canaries) => (
            format!("no canary can try it, because {} is cut off or has not joined", named(canaries)),
            format!("it goes on when one returns, or when you label another cluster {CANARY_LABEL}=true"),
        ),
    };
    let found = format!("the update to {} has stopped: {cause}", plan.template);
    CheckView::new(CHECK, Verdict::Failed, METHOD, found).with_fix(format!("{way_on}; {GO_BACK}"))
}

/// Returns the event of an action that was carried out.
pub(super) fn event(cluster: &str, action: &Action) -> Option<NewEvent> {
    let (kind, reason, message) = match action {
        Action::Keep(_) => return None,
        Action::Remove => {
            (EventType::Normal, "AddonRemoved", "the add-on's Placement no longer selects it".to_owned())
        }
        Action::Create(record) | Action::Advance(record) => {
            let agents = format!("the agents of {}", record.template);
            match record.stage {
                Stage::Adopted => return None,
                Stage::Installing => (EventType::Normal, "AddonInstalling", format!("it gets {agents}")),
                Stage::Updating => (EventType::Normal, "AddonUpdating", format!("it gets {agents}")),
                Stage::Running => (EventType::Normal, "AddonRunning", format!("{agents} run")),
                Stage::Failed => {
                    (EventType::Warning, "AddonNotRunning", format!("{agents} have missed their deadline"))
                }
            }
        }
    };
    Some(NewEvent { kind, reason, object_kind: "Cluster", object: cluster.to_owned(), message })
}

pub(super) fn metrics(progress: &Progress) -> Vec<Metric> {
    let counts =
        STATES.map(|(state, label, _)| (vec![("state", label.to_owned())], progress.of(state).len() as f64));
    vec![
        catalog::ADDON_CLUSTERS.with(counts.into()),
        catalog::ADDON_UPDATE_STOPPED.value(f64::from(u8::from(progress.stop.is_some()))),
    ]
}
