//! The border of a private cluster for inspection requests: the topic of each, and the answer that a member outside
//! gets.
//!
//! The first agent that a request reaches redacts the response, even if it forwarded the request, because the
//! next agent sees only a neighbour from its own cluster.

use codeco_api::reasons::NodeVerdicts;
use codeco_fabric::evidence::words;
use codeco_fabric::peers::{ActorRequest, InspectReply, InspectRequest, SharedState};
use codeco_fabric::privacy::Standing;
use codeco_protocol::api::{
    CheckUp, DecisionLevel, DecisionView, EventView, ReceiverView, RunView, ScalerView, TrafficStatus,
    TrafficView,
};
use codeco_protocol::compat::sentences::scaling_without_reason;
use codeco_protocol::ids::{ClusterName, MemberId};
use codeco_protocol::privacy::{Fate, Topic, without_figures};
use codeco_protocol::wire;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::answers::reduce_site_page;
use super::channel_losses::CHECK_PREFIX;

/// The events whose mere times tell of the load.
const EVENTS_KEPT_INSIDE: [&str; 3] = ["PromiseLowered", "PromiseRaised", "PromiseRestored"];
/// The events whose words or counts are measurements, also without their figures.
const EVENTS_OF_MEASUREMENTS: [&str; 5] =
    ["NeedsRoom", "ChannelDropped", "ChannelFailed", "ChannelRefused", "ChannelForbidden"];
/// The event of a scaler: `service NAME: from COUNT to COUNT: REASON`. The reason tells of the load also in its words.
const SCALED: &str = "Scaled";
const PRIVATE_REASON: &str = "its load and its reason are private";

/// Returns the advice for somebody who misses the figures of a private cluster.
pub(super) fn way_to_ask(cluster: &str) -> String {
    format!("add `--agent {cluster}` to the command")
}

/// Returns the topic of the answer to a request.
fn topic(request: &InspectRequest) -> Topic {
    use InspectRequest as R;
    match request {
        R::Changes(_) | R::Endpoints(..) | R::ScheduledJobs => Topic::Placement,
        R::Runs(..) => Topic::Runs,
        R::Apps(_) | R::Parcel(_) => Topic::Applications,
        R::LostNodes | R::Life | R::Actor(ActorRequest::Hubs) => Topic::Members,
        R::Links | R::Measure(_) => Topic::Links,
        R::Panic { .. }
        | R::Renew { .. }
        | R::Fault(_)
        | R::Maintenance(_)
        | R::Unenrol { .. }
        | R::Forget(_)
        | R::ReplaceElectorate { .. }
        | R::Trust
        | R::ReleaseBrake
        | R::Leave
        | R::Rules
        | R::Classes
        | R::Audit(_)
        | R::Delete(..)
        | R::Home(_)
        | R::StandingToken { .. }
        | R::KeepEvents(_)
        | R::Actor(ActorRequest::Restart(_)) => Topic::Orders,
        // The requests inside these two count by themselves.
        R::ForPerson { .. } | R::PassOn { .. } => Topic::Orders,
        R::Logs { .. } | R::FollowLogs { .. } | R::LogPage(..) | R::Exec(..) => Topic::Output,
        R::Models(_) => Topic::Models,
        R::Site(_) => Topic::Room,
        R::JudgeNodes(_) => Topic::Bids,
        R::Decisions(_) | R::Choices(_) => Topic::Decisions,
        R::Events | R::SelectEvents(_) => Topic::Events,
        R::Channels => Topic::Channels,
        R::Scalers(_) => Topic::Scalers,
        R::Scaling(_) => Topic::Scaling,
        R::Doctor => Topic::Health,
        R::Federate(_) => Topic::Updates,
        R::Usage(..) => Topic::Use,
        R::Profiles { .. } | R::ShareProfiles(_) => Topic::Profiles,
        R::Shadow | R::Rebalance { .. } => Topic::Plans,
        R::Actors | R::Actor(ActorRequest::Digest | ActorRequest::Tree) => Topic::Actors,
    }
}

/// Returns `true` if the last member of `route` would take a passed request for one of its own cluster. A hop that
/// is not known here may be such a member.
fn stays_in_cluster(shared_state: &SharedState, route: &[MemberId]) -> bool {
    let own = shared_state.own.cluster();
    shared_state.with_views(|views| {
        !route.iter().any(|hop| views.get(*hop).is_some_and(|view| view.identity.cluster() != own))
    })
}

/// The way of one answer out of a private cluster.
pub(super) struct Exit {
    topic: Topic,
    /// True if the answer is the encoded reply of another member of the cluster.
    is_passed_on: bool,
}

impl Exit {
    /// Returns the way for the answer to a request from outside.
    pub(super) fn of(shared_state: &SharedState, request: &InspectRequest) -> Result<Self, String> {
        match request {
            InspectRequest::PassOn { route, request } if stays_in_cluster(shared_state, route) => {
                let inner = wire::decode(request).map_err(|error| error.to_string())?;
                Ok(Self { topic: topic(&inner), is_passed_on: true })
            }
            request => Ok(Self { topic: topic(request), is_passed_on: false }),
        }
    }

    /// Returns the whole answer, if the request must not be carried out.
    pub(super) fn refusal(&self, shared_state: &SharedState) -> Option<Result<Vec<u8>, String>> {
        if self.topic.fate() != Fate::Stays {
            return None;
        }
        let why = match shared_state.privacy().standing() {
            Standing::Undecided => {
                "it has just started, and does not know yet whether its cluster is private".to_owned()
            }
            _ => {
                let way = way_to_ask(shared_state.own.cluster().map_or("CLUSTER", ClusterName::as_str));
                format!("its cluster is private, so only an agent there shows this: {way}")
            }
        };
        Some(self.wrap(Err(why)))
    }

    /// Returns the part of an answer that may leave.
    pub(super) fn reduce(&self, answer: Vec<u8>) -> Result<Vec<u8>, String> {
        if !self.is_passed_on {
            return reduce(self.topic, answer);
        }
        let InspectReply(answer) = wire::decode(&answer).map_err(|error| error.to_string())?;
        self.wrap(answer.and_then(|answer| reduce(self.topic, answer)))
    }

    fn wrap(&self, answer: Result<Vec<u8>, String>) -> Result<Vec<u8>, String> {
        if self.is_passed_on {
            wire::encode(&InspectReply(answer)).map_err(|error| error.to_string())
        } else {
            answer
        }
    }
}

fn reduce(topic: Topic, answer: Vec<u8>) -> Result<Vec<u8>, String> {
    match (topic.fate(), topic) {
        (Fate::Leaves | Fate::Masked, _) => Ok(answer),
        (Fate::Reduced, Topic::Room) => reduce_site_page(&answer),
        (Fate::Reduced, Topic::Bids) => rewrite(&answer, reduce_verdicts),
        (Fate::Reduced, Topic::Decisions) => {
            rewrite(&answer, |all: &mut Vec<DecisionView>| all.iter_mut().for_each(reduce_decision))
        }
        (Fate::Reduced, Topic::Events) => rewrite(&answer, reduce_events),
        (Fate::Reduced, Topic::Runs) => {
            rewrite(&answer, |all: &mut Vec<RunView>| all.iter_mut().for_each(|run| hide(&mut run.message)))
        }
        (Fate::Reduced, Topic::Channels) => {
            rewrite(&answer, |all: &mut Vec<TrafficView>| all.iter_mut().for_each(reduce_channel))
        }
        (Fate::Reduced, Topic::Scalers) => {
            rewrite(&answer, |all: &mut Vec<ScalerView>| all.iter_mut().for_each(reduce_scaler))
        }
        (Fate::Reduced, Topic::Health) => rewrite(&answer, reduce_checks),
        (Fate::Reduced | Fate::Stays, _) => Err("its cluster is private".to_owned()),
    }
}

/// Changes an answer in JSON. Fields that this version does not know are lost on the way, as they must be.
fn rewrite<T: Serialize + DeserializeOwned>(
    answer: &[u8],
    change: impl FnOnce(&mut T),
) -> Result<Vec<u8>, String> {
    let mut value = serde_json::from_slice(answer).map_err(|_| "its answer cannot be checked for privacy")?;
    change(&mut value);
    serde_json::to_vec(&value).map_err(|error| error.to_string())
}

fn hide(text: &mut String) {
    *text = without_figures(text);
}

fn reduce_verdicts(verdicts: &mut NodeVerdicts) {
    verdicts.nodes.iter_mut().flat_map(|node| &mut node.reasons).for_each(hide);
}

/// A choice of cluster rests on bids, which are reduced already.
fn reduce_decision(decision: &mut DecisionView) {
    decision.usage.clear();
    if decision.level == DecisionLevel::Cluster {
        return;
    }
    decision.private = true;
    decision.runner_up = None;
    decision.footprint_of_latency = None;
    decision.inputs.clear();
    decision.candidates.retain(|candidate| candidate.total.is_none());
    for candidate in &mut decision.candidates {
        candidate.parts.clear();
        candidate.figures = None;
        candidate.filtered_by.iter_mut().chain(&mut candidate.failed_filters).for_each(hide);
    }
    decision.filters.iter_mut().for_each(|filter| hide(&mut filter.reason));
    if let Some(chosen) = &decision.chosen {
        let cause = words::cause(decision).map_or_default(|cause| format!("{cause}: "));
        decision.reason = format!("{cause}chose {chosen}, by scores that are private");
    }
    hide(&mut decision.reason);
}

fn reduce_events(events: &mut Vec<EventView>) {
    events.retain(|event| !EVENTS_KEPT_INSIDE.contains(&event.reason.as_str()));
    for event in events {
        if EVENTS_OF_MEASUREMENTS.contains(&event.reason.as_str()) {
            event.count = 1;
            event.at = event.first_at;
        }
        event.message = match event.reason.as_str() {
            SCALED => without_reason(&event.message),
            _ => without_figures(&event.message),
        };
    }
}

/// Returns the message of a [`SCALED`] event with its service and its counts alone.
fn without_reason(message: &str) -> String {
    match scaling_without_reason(message) {
        Some(counts) => format!("{counts}: {PRIVATE_REASON}"),
        None => PRIVATE_REASON.to_owned(),
    }
}

/// `Up` and the round trips tell of recent connections, so a channel that works counts as `Idle`.
fn reduce_channel(channel: &mut TrafficView) {
    let quiet = |status| if status == TrafficStatus::Up { TrafficStatus::Idle } else { status };
    let receiver = |it: &ReceiverView| ReceiverView {
        node: it.node.clone(),
        status: quiet(it.status),
        via: None,
        rtt_us: None,
    };
    *channel = TrafficView {
        private: true,
        status: quiet(channel.status),
        receivers: channel.receivers.iter().map(receiver).collect(),
        connections: 0,
        problem: channel.problem.as_deref().map(without_figures),
        ..channel.clone().without_counts()
    };
}

fn reduce_scaler(scaler: &mut ScalerView) {
    scaler.private = true;
    scaler.load = None;
    scaler.rule = None;
    scaler.plot = None;
    scaler.reason = format!("{PRIVATE_REASON}: {}", way_to_ask(scaler.cluster.as_str()));
    scaler.problem.iter_mut().for_each(|problem| hide(&mut problem.message));
}

fn reduce_checks(check_up: &mut CheckUp) {
    let of_channels = check_up.checks.iter_mut().filter(|check| check.check.starts_with(CHECK_PREFIX));
    of_channels.for_each(|check| hide(&mut check.found));
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn reduced(request: &InspectRequest, answer: &Value) -> Value {
        serde_json::from_slice(&reduce(topic(request), answer.to_string().into_bytes()).unwrap()).unwrap()
    }

    #[test]
    fn decision_keeps_its_choice_and_its_filters_and_no_amount() {
        let part = json!({"name": "load", "raw": 731, "unit": "", "normalized": 731, "weight": 1, "contribution": 731});
        let decision = json!({
            "id": "00000000-0000-0000-0000-000000000001", "at": 1, "level": "Node", "app": "shop", "namespace": "a",
            "service": "web", "index": 0, "action": "place", "policy": "p", "profile": "Cost", "chosen": "node-1",
            "reason": "new: chose node-1, 731m at its peak", "usage": ["it uses 731m on Monday"], "later": 731,
            "filters": [{"reason": "wants 731m", "count": 1}],
            "candidates": [{"name": "node-1", "total": 731, "parts": [part]}, {"name": "node-2", "filteredBy": "731m"}],
        });
        let left = &reduced(&InspectRequest::Decisions(None), &json!([decision]))[0];
        assert!(!left.to_string().contains("731") && !left.to_string().contains("Monday"), "{left}");
        assert_eq!(left["reason"], "new: chose node-1, by scores that are private");
        assert_eq!((&left["private"], &left["candidates"][0]["name"]), (&json!(true), &json!("node-2")));
    }

    #[test]
    fn scaler_tells_its_count_and_not_its_reason() {
        let scaler = json!({
            "namespace": "a", "app": "b", "service": "c", "cluster": "d", "signal": "cpu", "mode": "ahead", "ready": 9,
            "limits": {"min": 1, "max": 20}, "replicas": 9, "targetPercent": 80, "load": 731, "rule": "weekdays",
            "reason": "load rises on weekdays", "problem": {"reason": "SignalAbsurd", "message": "it is 731"},
            "plot": {"now": 0, "spanMs": 1, "load": [731], "replicas": [], "forecast": [731]},
        });
        let event = json!({
            "at": 1, "firstAt": 1, "type": "Normal", "reason": "Scaled", "member": "n", "count": 1,
            "object": {"kind": "App", "name": "b"}, "message": "service c: from 4 to 9: load: 731 on weekdays",
        });
        let left = [(Topic::Scalers, scaler), (Topic::Events, event)].map(|(topic, it)| {
            String::from_utf8(reduce(topic, json!([it]).to_string().into()).unwrap()).unwrap()
        });
        assert!(left.iter().all(|it| !it.contains("731") && !it.contains("weekdays")), "{left:?}");
        assert!(left[0].contains("\"replicas\":9") && left[1].contains("c: from 4 to 9"), "{left:?}");
        assert!(left[0].contains("`--agent d`"), "{left:?}");
    }

    #[test]
    fn failed_run_keeps_its_result_and_no_amount() {
        let run = json!({
            "name": "g1", "namespace": "a", "app": "b", "uid": codeco_protocol::ids::AppUid(1), "service": "c",
            "index": 0, "trigger": codeco_protocol::api::RunTrigger::Schedule, "generation": 1, "token": "t",
            "startedAt": 1, "tries": 1, "result": "Failed", "exitCode": 137, "message": "exit code 137: it used 731Mi",
        });
        let left = &reduced(&InspectRequest::Runs(None, None), &json!([run]))[0];
        assert_eq!(left["message"], "exit code 137: it used [private]");
        assert_eq!(left["exitCode"], 137);
    }

    #[test]
    fn events_and_channels_lose_their_counts() {
        let event = |reason: &str| {
            json!({
                "at": 731, "firstAt": 1, "type": "Normal", "reason": reason, "member": "n", "count": 731,
                "object": {"kind": "Replica", "name": "a/b-0"}, "message": "731 datagrams",
            })
        };
        let events =
            reduced(&InspectRequest::Events, &json!([event("PromiseRaised"), event("ChannelDropped")]));
        assert!(events.as_array().unwrap().len() == 1 && !events.to_string().contains("731"), "{events}");
        let channel = json!({
            "namespace": "a", "app": "b", "name": "c", "from": "d", "node": "e/n", "to": "b/f:80", "status": "Up",
            "receivers": [{"node": "e/m", "status": "Up", "rttUs": 731}], "connections": 731, "failed": 731,
            "dropped": 731, "sent": 731, "received": 731, "problem": "731 were lost",
        });
        let channels = reduced(&InspectRequest::Channels, &json!([channel])).to_string();
        assert!(!channels.contains("731") && !channels.contains("Up"), "{channels}");
        assert!(channels.contains("\"private\":true"), "{channels}");
    }
}
