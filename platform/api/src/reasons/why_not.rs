//! The reason why a replica is not in one place. Every question has an answer, if only that nobody knows.

use codeco_fabric::evidence::words;
use codeco_protocol::api::{Bid, BidAnswer, Candidate, DecisionView, Standing};

use super::{
    Choices, ClusterFinding, Place, Survey, WhyNotView, failed_filters, group_by_reason, rejected_standing,
};

impl Choices {
    /// Returns `true` if the records alone do not have the whole answer about `place`.
    #[must_use]
    pub fn needs_survey(&self, place: &Place) -> bool {
        if self.is_waiting() {
            return true;
        }
        let recorded = self.record_of(place).and_then(|it| words::candidate(it, &place.to_string()));
        // A cluster's own refusal counts its nodes, and names none.
        let has_all_filters =
            |it: &Candidate| it.total.is_some() || (place.node.is_some() && !it.failed_filters.is_empty());
        !self.is_at(place) && !recorded.is_some_and(has_all_filters)
    }

    /// Answers for `place`. `survey` has the present answer of that place, if it could be asked.
    #[must_use]
    pub fn why_not(&self, place: &Place, survey: Option<&Survey>) -> WhyNotView {
        let finding = survey.and_then(|survey| survey.findings.iter().find(|it| it.cluster == place.cluster));
        let present = finding.map(|finding| present_state(place, finding));
        if self.is_waiting()
            && let Some((Some(standing), reasons)) = present.clone()
        {
            return self.of_waiting(place, standing, reasons);
        }
        let is_unknown = survey.is_some() && finding.is_none();
        let mut view =
            self.recorded(place).unwrap_or_else(|| self.unrecorded(place, present.as_ref(), is_unknown));
        if let Some((standing, reasons)) = present {
            let passes = (standing == Some(Standing::Fits)).then(|| "it passes every filter".to_owned());
            let news: Vec<String> = match passes {
                Some(passes) => vec![passes],
                None => reasons.into_iter().filter(|reason| !view.reasons.contains(reason)).collect(),
            };
            view.reasons.extend(news.into_iter().map(|reason| format!("now: {reason}")));
        }
        view
    }

    fn is_at(&self, place: &Place) -> bool {
        !self.is_waiting()
            && self.replica.cluster.as_ref() == Some(&place.cluster)
            && (place.node.is_none() || self.replica.node == place.node)
    }

    fn record_of(&self, place: &Place) -> Option<&DecisionView> {
        if place.node.is_some() { self.node.as_ref() } else { self.cluster.as_ref() }
    }

    /// Answers from the choice at the place's own level, or else from the choice of its cluster.
    fn recorded(&self, place: &Place) -> Option<WhyNotView> {
        let own = self.record_of(place).and_then(|decision| why_not_in(decision, &place.to_string()));
        own.or_else(|| {
            let cluster = &place.cluster;
            let view = why_not_in(self.cluster.as_ref()?, cluster.as_str())?;
            let sentence =
                format!("{place} is in cluster {cluster}, which was not chosen: {}", view.sentence);
            (view.standing != Standing::Chosen).then_some(WhyNotView { sentence, ..view })
        })
    }

    fn unrecorded(&self, place: &Place, present: Option<&PresentState>, is_unknown: bool) -> WhyNotView {
        let is_in_own_cluster = self.replica.cluster.as_ref() == Some(&place.cluster);
        let record = if is_in_own_cluster { self.record_of(place) } else { self.cluster.as_ref() };
        // A large fleet's record sums up the clusters that were not asked.
        let (standing, answer) = match record {
            _ if self.is_at(place) => (Standing::Chosen, "was chosen: its decision is not on record"),
            _ if is_unknown => (Standing::NotAsked, "was not asked: no such cluster is known here"),
            Some(record) if record.left_out == 0 => {
                (Standing::NotAsked, "was not asked at the time of the decision")
            }
            None if is_in_own_cluster && self.replica.token.is_none() => {
                (Standing::NotAsked, "was not asked: the leader has not looked for a node yet")
            }
            _ => (
                present.and_then(|(standing, _)| *standing).unwrap_or(Standing::Silent),
                "is in no decision that is on record",
            ),
        };
        WhyNotView { standing, sentence: format!("{place} {answer}"), reasons: Vec::new() }
    }

    fn of_waiting(&self, place: &Place, standing: Standing, reasons: Vec<String>) -> WhyNotView {
        let sentence = match standing {
            Standing::Fits => {
                format!("{place} passes every filter now; the replica waits: {}", self.replica.message)
            }
            Standing::Silent => format!("{place} is unreachable"),
            Standing::NotAsked => format!("{place} is not asked"),
            _ => format!("{place} is ruled out now by {}", filters(&reasons)),
        };
        WhyNotView { standing, sentence, reasons }
    }
}

/// The standing of a place now, if its lead can tell, and the reasons.
type PresentState = (Option<Standing>, Vec<String>);

fn present_state(place: &Place, finding: &ClusterFinding) -> PresentState {
    let mut reasons = finding.cluster_reasons();
    let Some((node, verdicts)) = place.node.as_ref().zip(finding.verdicts()) else {
        reasons.extend(group_by_reason(&finding.node_refusals()));
        return (finding.standing(), reasons);
    };
    let Some(verdict) = verdicts.nodes.iter().find(|verdict| verdict.name == node.as_str()) else {
        reasons.push("the leader of its cluster knows no such node".to_owned());
        return (Some(Standing::NotAsked), reasons);
    };
    let standing = if reasons.is_empty() { verdict.standing } else { Standing::Refused };
    reasons.extend(verdict.reasons.iter().cloned());
    (Some(standing), reasons)
}

fn filters(reasons: &[String]) -> String {
    if reasons.len() == 1 { "a filter".to_owned() } else { format!("{} filters", reasons.len()) }
}

/// Answers for the candidate `name` from one decision. Returns `None` if that does not name it.
#[must_use]
pub fn why_not_in(decision: &DecisionView, name: &str) -> Option<WhyNotView> {
    let view = |standing, answer: String, reasons| {
        Some(WhyNotView { standing, sentence: format!("{name} {answer}"), reasons })
    };
    if decision.chosen.as_deref() == Some(name) {
        return view(Standing::Chosen, format!("was chosen: {}", words::grounds(decision)), Vec::new());
    }
    let candidate = words::candidate(decision, name)?;
    if candidate.total.is_none() {
        let standing = rejected_standing(candidate);
        let reasons = failed_filters(candidate);
        let answer = match standing {
            Standing::NotAsked => "was not asked".to_owned(),
            Standing::Silent => "was unreachable".to_owned(),
            _ => format!("was ruled out by {}", filters(&reasons)),
        };
        return view(standing, answer, reasons);
    }
    match candidate.bid {
        Some(Bid { answer: BidAnswer::Silent, .. }) => {
            return view(Standing::Silent, "was unreachable".to_owned(), Vec::new());
        }
        Some(Bid { answer: BidAnswer::No, .. }) => {
            return view(Standing::Refused, "refused to bid".to_owned(), Vec::new());
        }
        _ => {}
    }
    let winner = decision.chosen.as_deref().and_then(|chosen| words::candidate(decision, chosen));
    let Some(winner) = winner else {
        return view(Standing::Fits, format!("passed the filters: {}", decision.reason), Vec::new());
    };
    if candidate.total < winner.total {
        let answer = format!("passed the filters, but {} won together with other replicas", winner.name);
        return view(Standing::Fits, answer, Vec::new());
    }
    let reasons = words::drawbacks(candidate, winner);
    let tie = if reasons.is_empty() { ", which has the same score and the earlier name" } else { "" };
    view(Standing::Worse, format!("lost to {}{tie}", winner.name), reasons)
}
