//! The calls of one round, each an inspection request with its own deadline.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::peers::{InspectRequest, inspect};
use codeco_fabric::process::Member;
use codeco_federation::{Answer, Call, Failure, Round, SharedModel, Terms};
use codeco_protocol::api::EventType;
use codeco_protocol::ids::{ClusterName, MemberId};
use futures::StreamExt as _;
use tokio::time::Instant;

use super::peers::{FleetNotary, Leads};
use super::state::{Federation, record_event};
use super::{answer_summer, step_length};

/// Number of calls that are under way at once. It is that of the sites that train in a round.
const CALLS_MAX: usize = 64;
/// Sites have this many steps to train, which is half of the interval.
const TRAINING_STEPS: u32 = 3;
/// The least time for that. With short steps a busy site would else be late for every round.
const TRAINING_MIN: Duration = Duration::from_secs(60);
/// The least and the longest pause between two questions to a site that trains.
const POLL_PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(5));

/// A summer's rounds for one group.
#[derive(Debug, Default)]
pub(super) struct Rounds {
    /// The kind of the last round's end, so that only a change raises an event.
    last_kind: &'static str,
    /// That end in words.
    pub(super) last_end: String,
}

impl Rounds {
    /// Runs a round from `model`, and reports it. Returns the model for the next, if there is a new one.
    pub(super) async fn run(
        &mut self,
        member: &Arc<Member>,
        (group, leads): (&str, &Leads),
        step_ms: u32,
        model: SharedModel,
    ) -> Option<SharedModel> {
        let terms = Terms { id: fastrand::u128(..), group: group.to_owned(), step_ms, model };
        let mut round = Round::new(terms, leads.keys().cloned().collect());
        let trained_by = Instant::now() + (step_length(step_ms) * TRAINING_STEPS).max(TRAINING_MIN);
        let outcome = loop {
            if round.is_waiting() {
                tokio::time::sleep((step_length(step_ms) / 4).clamp(POLL_PAUSE.0, POLL_PAUSE.1)).await;
            }
            let answers = call_all(member, leads, round.calls()).await;
            let notary = FleetNotary::of(member);
            let handled = tokio::task::spawn_blocking(move || {
                round.handle_answers(answers, &notary);
                round
            });
            round = match handled.await {
                Ok(round) => round,
                Err(error) => std::panic::resume_unwind(error.try_into_panic().ok()?),
            };
            if Instant::now() >= trained_by {
                round.stop_waiting();
            }
            if let Some(outcome) = round.outcome() {
                break outcome;
            }
        };
        if !outcome.suspects.is_empty() {
            let suspects: Vec<&str> = outcome.suspects.iter().map(ClusterName::as_str).collect();
            let message = format!(
                "a sum of group {group} is left out, because no clipped updates give it; one of these is faulty or \
                 hostile: {:.600}",
                suspects.join(", ")
            );
            record_event(member, EventType::Warning, "SumRefused", message);
        }
        self.report(member, group, &outcome.result);
        outcome.result.ok()
    }

    fn report(&mut self, member: &Member, group: &str, result: &Result<SharedModel, Failure>) {
        let (kind, event) = match result {
            Ok(_) => ("summed", Some((EventType::Normal, "RoundSummed"))),
            // Every fleet begins like that, and `codeco get models` says it.
            Err(Failure::TooFewSites(_)) => ("too_few_sites", None),
            Err(Failure::DroppedOut) => ("dropped_out", Some((EventType::Warning, "RoundFailed"))),
            Err(Failure::Implausible) => ("implausible", Some((EventType::Warning, "RoundFailed"))),
            Err(Failure::VotedDown(..)) => ("voted_down", Some((EventType::Normal, "RoundVotedDown"))),
        };
        self.last_end = match result {
            Ok(model) => format!("round {} has the updates of {} sites", model.rounds, model.sites),
            Err(failure) => format!("the last round changed nothing: {failure}"),
        };
        *Federation::of(member).counters.lock().rounds.entry(kind).or_default() += 1;
        if std::mem::replace(&mut self.last_kind, kind) != kind
            && let Some((level, reason)) = event
        {
            record_event(member, level, reason, format!("group {group}: {}", self.last_end));
        }
    }
}

async fn call_all(
    member: &Arc<Member>,
    leads: &Leads,
    calls: Vec<(ClusterName, Call)>,
) -> BTreeMap<ClusterName, Answer> {
    let calls: Vec<_> = calls
        .into_iter()
        .filter_map(|(site, call)| Some(call_one(Arc::clone(member), *leads.get(&site)?, site, call)))
        .collect();
    let answers: Vec<_> = futures::stream::iter(calls).buffer_unordered(CALLS_MAX).collect().await;
    answers.into_iter().flatten().collect()
}

async fn call_one(
    member: Arc<Member>,
    lead: MemberId,
    site: ClusterName,
    call: Call,
) -> Option<(ClusterName, Answer)> {
    let call = call.to_bytes();
    let answer = if lead == member.shared_state.own.id {
        answer_summer(&member, lead, &call).await
    } else {
        let link = member.shared_state.link(lead)?;
        let sent = call.len();
        let answer = inspect(&link, &InspectRequest::Federate(call.into())).await;
        Federation::of(&member).count_bytes(sent, answer.as_ref().map_or(0, Vec::len));
        answer.map_err(|error| error.to_string())
    };
    match answer.and_then(|bytes| Answer::from_bytes(&bytes).map_err(|error| error.to_string())) {
        Ok(Answer::Declined(why)) => tracing::debug!(%site, %why, "a site declines a round"),
        Ok(answer) => return Some((site, answer)),
        Err(why) => tracing::debug!(%site, %why, "a site drops out of a round"),
    }
    None
}
