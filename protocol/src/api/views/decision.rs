//! API view of a placement decision: inputs with their age, filters, and each candidate's score with its
//! parts.

use bincode::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::api::Profile;
use crate::ids::{AppName, DecisionId, Namespace, ServiceName};
use crate::units::WallTime;

/// Rounding tolerance of a sum, relative to its largest term.
const SUM_ERROR_MAX: f64 = 1e-9;
/// Placeholder for the age of an input, such as a view, if that age is unknown.
pub const AGE_UNKNOWN: u64 = u64::MAX;

/// Level at which a decision was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum DecisionLevel {
    /// The home chose a cluster.
    Cluster,
    /// The lead chose a node.
    Node,
}

/// Age of an input at the time of the decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct InputAge {
    /// Name of the input's source.
    pub name: String,
    /// Age in milliseconds; [`AGE_UNKNOWN`] if not known.
    pub age_ms: u64,
}

/// Candidates rejected by one filter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FilterCount {
    /// Filter reason.
    pub reason: String,
    /// Number of rejected candidates.
    pub count: u32,
    /// Names of some of the rejected candidates.
    #[serde(default)]
    pub candidates: Vec<String>,
}

/// One part of a score.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[serde(rename_all = "camelCase")]
pub struct ScorePart {
    /// Name of the criterion.
    pub name: String,
    /// Measured value.
    pub raw: f64,
    /// Unit of `raw`.
    pub unit: String,
    /// Dimensionless value, comparable between parts.
    pub normalized: f64,
    /// Weight under the profile.
    pub weight: f64,
    /// Contribution to the total: `normalized` times `weight`.
    pub contribution: f64,
    /// Additional detail.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub note: String,
    /// The criterion in plain words, such as `power`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// The value in plain words, such as `0.3 W` or `62 % of CPU reserved`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
}

impl ScorePart {
    /// A part whose contribution is `normalized` times `weight`.
    #[must_use]
    pub fn new(name: &str, (raw, unit): (f64, &str), normalized: f64, weight: f64) -> Self {
        Self {
            name: name.to_owned(),
            raw,
            unit: unit.to_owned(),
            normalized,
            weight,
            contribution: normalized * weight,
            note: String::new(),
            label: None,
            text: None,
        }
    }
}

/// A candidate's answer to a request for a bid.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
    Encode,
    Decode,
)]
pub enum BidAnswer {
    /// The candidate can run the replica.
    Yes,
    /// The candidate cannot run the replica.
    No,
    /// The candidate did not answer in time.
    Silent,
}

/// A candidate's bid.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[serde(rename_all = "camelCase")]
pub struct Bid {
    /// The candidate's answer.
    pub answer: BidAnswer,
    /// Age of the candidate's own view when it answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub age_ms: Option<u64>,
    /// The score that the candidate computed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<f64>,
}

/// The outcome for one cluster or node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
pub enum Standing {
    /// It got the replica.
    Chosen,
    /// It passed every filter, and another place scored better.
    Worse,
    /// It passes every filter, and did not lose by its score.
    Fits,
    /// It fails a filter.
    Refused,
    /// It was not asked.
    NotAsked,
    /// It did not answer.
    Silent,
}

/// The state that a place would have with the replica. Scores weigh these values, and explanations quote them.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[serde(rename_all = "camelCase")]
pub struct PlaceFigures {
    /// Share of its CPU that is reserved, or used at the expected peak.
    pub cpu_share: f32,
    /// The same for its memory.
    pub memory_share: f32,
    /// True if the shares are those of the peak that learned use predicts.
    pub by_learned_use: bool,
    /// True if the node has failed within the last day, and counts as fuller than it is.
    pub has_failed: bool,
    /// Mean one-way delay to the other ends of the replica's channels, if it has any and all are known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delay_us: Option<u64>,
}

/// The numbers of clusters or nodes that reached each stage of a decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CandidateCounts {
    /// All that the deciding member knew.
    pub known: u32,
    /// Those that labels, rules and drains allow. Among nodes this equals `known`.
    pub allowed: u32,
    /// Those of them that were asked for a bid. Among nodes this equals `known`.
    pub asked: u32,
    /// Those that passed every filter.
    pub fit: u32,
}

/// A cluster or node that was considered.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[serde(rename_all = "camelCase")]
pub struct Candidate {
    /// Cluster or node.
    pub name: String,
    /// Score: the sum of the contributions. Absent if a filter rejected the candidate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<f64>,
    /// Parts of the score.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<ScorePart>,
    /// Filter that rejected the candidate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub filtered_by: Option<String>,
    /// Its bid, if one was asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bid: Option<Bid>,
    /// Every filter that it fails, `filteredBy` first. Absent if only that one was recorded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_filters: Vec<String>,
    /// For a rejected candidate: `Refused`, `NotAsked` or `Silent`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standing: Option<Standing>,
    /// For a candidate with a score: its state with the replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub figures: Option<PlaceFigures>,
}

/// A decision about one replica.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DecisionView {
    /// Id of the decision.
    pub id: DecisionId,
    /// Id of the placement's OpenTelemetry trace, for the choice of a node by a lead that exports traces. If that
    /// node has refused, the attempt is in the trace of the next one instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<String>,
    /// Time of the decision.
    pub at: WallTime,
    /// Level of the decision: cluster or node.
    pub level: DecisionLevel,
    /// Application.
    pub app: AppName,
    /// Namespace.
    pub namespace: Namespace,
    /// Service.
    pub service: ServiceName,
    /// Replica index.
    pub index: u32,
    /// Action taken, such as `Offer`, `Reserve` or `Wait`.
    pub action: String,
    /// Chosen candidate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chosen: Option<String>,
    /// Second-best candidate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runner_up: Option<String>,
    /// Policy and its version.
    pub policy: String,
    /// Main optimisation goal.
    pub profile: Profile,
    /// Human-readable explanation.
    pub reason: String,
    /// Fencing token of the resulting order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Model that gave advice or was evaluated, with its version and trust level. Absent if learning is off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// Views used.
    #[serde(default)]
    pub inputs: Vec<InputAge>,
    /// Effects of the application's intents on the decision.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub intents: Vec<String>,
    /// Effects of learned use on the decision, by what was learned at that time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub usage: Vec<String>,
    /// Filters that rejected at least one candidate.
    #[serde(default)]
    pub filters: Vec<FilterCount>,
    /// The candidates considered, best first.
    #[serde(default)]
    pub candidates: Vec<Candidate>,
    /// Expected power and carbon of the replica at the chosen candidate, if its power is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub footprint: Option<Footprint>,
    /// Under the profile `Greenness`: the same for the candidate that `Latency` would have chosen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub footprint_of_latency: Option<Footprint>,
    /// The member that decided: `CLUSTER/NODE`, or the name of a hub.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// The numbers of candidates at each stage, including those that `candidates` leaves out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counts: Option<CandidateCounts>,
    /// True if the cluster is private, and has kept the candidates with scores to itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub private: bool,
    /// Number of candidates that this record has dropped to stay small.
    #[serde(default, skip_serializing_if = "super::app::is_zero")]
    pub left_out: u32,
    /// For a choice of cluster: the time at which the home asked for bids.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked_at: Option<WallTime>,
    /// For a choice of node: the time at which that node committed to the copy, by its own clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub committed_at: Option<WallTime>,
    /// For a choice of node: the time at which the copy was first ready, by the node's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ready_at: Option<WallTime>,
}

/// Expected power and carbon of a replica at one candidate, if it uses all the CPU that it requests.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Footprint {
    /// Cluster or node.
    pub candidate: String,
    /// Power.
    pub watts: f64,
    /// Carbon dioxide equivalents, for a cluster whose intensity is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grams_per_hour: Option<f64>,
}

/// A score that is not the sum of its parts.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("candidate {candidate}: {what} is {found}, but its parts make {computed}")]
pub struct SumError {
    /// Name of the candidate.
    pub candidate: String,
    /// The total or one contribution.
    pub what: String,
    /// The number in the record.
    pub found: f64,
    /// The number it should be.
    pub computed: f64,
}

impl DecisionView {
    /// Checks that every contribution is its weight times its normalised value, and that contributions add up
    /// to the total, each within 10⁻⁹ of the largest amount involved.
    ///
    /// # Errors
    /// The first candidate whose numbers do not add up.
    pub fn check_sums(&self) -> Result<(), SumError> {
        self.candidates.iter().try_for_each(Candidate::check_sum)
    }
}

impl Candidate {
    fn check_sum(&self) -> Result<(), SumError> {
        let error =
            |what: String, found, computed| SumError { candidate: self.name.clone(), what, found, computed };
        for part in &self.parts {
            let product = part.normalized * part.weight;
            if !is_close(part.contribution, product, product.abs()) {
                return Err(error(format!("contribution {}", part.name), part.contribution, product));
            }
        }
        let Some(total) = self.total else {
            return match self.parts.is_empty() {
                true => Ok(()),
                false => Err(error("a missing total".to_owned(), 0.0, self.sum())),
            };
        };
        let largest = self.parts.iter().map(|part| part.contribution.abs()).fold(0.0, f64::max);
        if is_close(total, self.sum(), largest) {
            Ok(())
        } else {
            Err(error("total".to_owned(), total, self.sum()))
        }
    }

    fn sum(&self) -> f64 {
        self.parts.iter().map(|part| part.contribution).sum()
    }
}

/// Returns `true` if `a` and `b` differ by no more than rounding, relative to the largest of them and
/// `scale`. Always false for NaN, so a NaN score is an error.
fn is_close(a: f64, b: f64, scale: f64) -> bool {
    (a - b).abs() <= SUM_ERROR_MAX * scale.max(a.abs()).max(b.abs())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn part(normalized: f64, weight: f64) -> ScorePart {
        ScorePart::new("load", (1.0, "%"), normalized, weight)
    }

    fn decision(total: Option<f64>, parts: Vec<ScorePart>) -> DecisionView {
        let candidate = Candidate { name: "n1".to_owned(), total, parts, ..Candidate::default() };
        DecisionView {
            member: None,
            counts: None,
            left_out: 0,
            private: false,
            asked_at: None,
            committed_at: None,
            ready_at: None,
            footprint: None,
            footprint_of_latency: None,
            id: DecisionId(1),
            trace: None,
            at: WallTime(0),
            level: DecisionLevel::Node,
            app: AppName::new("a").unwrap(),
            namespace: Namespace::new("default").unwrap(),
            service: ServiceName::new("s").unwrap(),
            index: 0,
            action: "Reserve".to_owned(),
            chosen: Some("n1".to_owned()),
            runner_up: None,
            policy: "heuristic/1".to_owned(),
            profile: Profile::Balanced,
            reason: String::new(),
            token: None,
            model: None,
            inputs: Vec::new(),
            intents: Vec::new(),
            usage: Vec::new(),
            filters: Vec::new(),
            candidates: vec![candidate],
        }
    }

    #[test]
    fn decision_check_names_the_sum_that_is_wrong() {
        assert_eq!(decision(Some(0.1 + 0.2), vec![part(0.1, 1.0), part(1.0, 0.2)]).check_sums(), Ok(()));
        assert_eq!(decision(None, Vec::new()).check_sums(), Ok(()), "filtered");
        let error = decision(Some(0.4), vec![part(0.1, 1.0), part(1.0, 0.2)]).check_sums().unwrap_err();
        assert_eq!((error.candidate.as_str(), error.what.as_str()), ("n1", "total"));
        assert!(decision(Some(f64::NAN), vec![part(f64::NAN, 1.0)]).check_sums().is_err());
        assert!(decision(None, vec![part(1.0, 1.0)]).check_sums().is_err());
        let mut wrong = part(0.5, 0.5);
        wrong.contribution = 0.5;
        assert!(decision(Some(0.5), vec![wrong]).check_sums().is_err());
    }

    #[test]
    fn decision_round_trips_through_camel_case_json() {
        let decision = decision(Some(0.5), vec![part(0.5, 1.0)]);
        let text = serde_json::to_string(&decision).unwrap();
        assert_eq!(serde_json::from_str::<DecisionView>(&text).unwrap(), decision);
        assert!(!text.contains('_'), "{text}");
    }
}
