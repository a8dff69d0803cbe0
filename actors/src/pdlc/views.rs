//! API views of load forecast models, built from the facts that members publish.
//!
//! A learner is a hub that trains a model. A gate mixes a cluster's forecasts from that model and from simple
//! baselines, and lets placement use them once they have a record.

use codeco_fabric::peers::SharedState;
use codeco_protocol::api::{LossView, ModelState, ModelView};
use codeco_protocol::gossip::{
    FULL_LOAD, Fact, FactKey, Federating, GateFact, GateState, LearnerFact, LossPpm,
};
use codeco_protocol::ids::ClusterName;
use codeco_protocol::units::{BootTime, WallTime};

/// Name of the learner.
const MODEL: &str = "load-forecast";
/// Name of the learners that federate. A hub may have a row of each kind.
const FEDERATED_MODEL: &str = "federated-forecast";

/// Returns the gates sorted by cluster, then the learners sorted by name. `name` is this member's name.
#[must_use]
pub fn model_views(shared_state: &SharedState, name: &str, now: BootTime) -> Vec<ModelView> {
    let (mut gates, mut learners) = (Vec::new(), Vec::new());
    // This member's own facts are not among the views; their age is zero.
    for fact in [FactKey::Gate, FactKey::Learner, FactKey::Federation]
        .iter()
        .filter_map(|key| shared_state.own_fact(key))
    {
        match fact {
            Fact::Gate(gate) if shared_state.own.cluster() == Some(&gate.cluster) => {
                gates.push(gate_view(&gate, 0));
            }
            Fact::Learner(learner) => learners.push(learner_view(&learner, name, 0)),
            Fact::Extensions(content) => {
                let own = content.get().ok().flatten();
                learners.extend(own.map(|own| federation_view(&own, shared_state.own.cluster(), name, 0)));
            }
            _ => {}
        }
    }
    shared_state.with_views(|views| {
        for view in views.iter() {
            let age_ms = view.age(now).0 / 1_000;
            // Accept a cluster's gate only from a member of that cluster.
            if let Some(gate) = view.gate()
                && view.identity.cluster() == Some(&gate.cluster)
                && gate.check().is_ok()
            {
                gates.push(gate_view(gate, age_ms));
            }
            if let Some(learner) = view.learner()
                && learner.check().is_ok()
            {
                let hub = view.member().map_or("hub", |member| member.name.as_str());
                learners.push(learner_view(learner, hub, age_ms));
            }
            if let Some((fact, member)) = view.federating().zip(view.member()) {
                learners.push(federation_view(&fact, view.identity.cluster(), &member.name, age_ms));
            }
        }
    });
    // If two members report the same cluster's gate, keep the newer report: the older is from a former lead.
    gates.sort_by(|a: &ModelView, b| (&a.place, a.age_ms).cmp(&(&b.place, b.age_ms)));
    gates.dedup_by(|later, first| later.place == first.place);
    learners.sort_by(|a, b| a.place.cmp(&b.place));
    gates.extend(learners);
    gates
}

/// Converts named forecast errors from millionths to fractions.
pub(super) fn losses(losses: &[LossPpm]) -> Vec<LossView> {
    losses.iter().map(|(name, ppm)| LossView { name: name.clone(), loss: f64::from(*ppm) / 1e6 }).collect()
}

fn gate_view(gate: &GateFact, age_ms: u64) -> ModelView {
    ModelView {
        place: gate.cluster.to_string(),
        cluster: Some(gate.cluster.clone()),
        model: MODEL.into(),
        version: gate.version,
        trial: gate.trial,
        state: match gate.state {
            GateState::Off => ModelState::Off,
            GateState::NoModel => ModelState::NoModel,
            GateState::Shadow => ModelState::Shadow,
            GateState::Active => ModelState::Active,
        },
        since: gate.since,
        reason: gate.reason.clone(),
        rounds: Some(gate.rounds),
        coverage: (gate.rounds > 0).then(|| f64::from(gate.coverage) / f64::from(FULL_LOAD)),
        windows: None,
        nodes: None,
        step_ms: None,
        losses: losses(&gate.losses),
        age_ms,
    }
}

fn learner_view(learner: &LearnerFact, name: &str, age_ms: u64) -> ModelView {
    let has_published = learner.version > 0;
    ModelView {
        place: name.to_owned(),
        cluster: None,
        model: MODEL.into(),
        version: learner.version,
        trial: None,
        state: ModelState::Learner,
        since: learner.at,
        reason: learner.activity.clone(),
        rounds: None,
        coverage: None,
        windows: has_published.then_some(learner.windows),
        nodes: has_published.then_some(learner.nodes),
        step_ms: Some(learner.step_ms),
        losses: losses(&learner.losses),
        age_ms,
    }
}

fn federation_view(fact: &Federating, cluster: Option<&ClusterName>, name: &str, age_ms: u64) -> ModelView {
    ModelView {
        place: cluster.map_or_else(|| name.to_owned(), |cluster| format!("{cluster}/{name}")),
        cluster: None,
        model: FEDERATED_MODEL.into(),
        version: 0,
        trial: None,
        state: ModelState::Learner,
        since: WallTime(0),
        reason: fact.activity.clone(),
        rounds: cluster.map(|_| fact.rounds),
        coverage: None,
        windows: None,
        nodes: None,
        step_ms: Some(fact.step_ms),
        losses: Vec::new(),
        age_ms,
    }
}
