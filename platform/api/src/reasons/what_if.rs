//! A recorded choice, repeated with another profile or without one place. It uses the figures of that time.

use codeco_fabric::evidence::words;
use codeco_placement::ranking::replay;
use codeco_protocol::api::{DecisionLevel, DecisionView, Profile};

use super::{Choices, Place, WhatIfView};

impl Choices {
    /// Repeats the choice of the level of `without`. Without one it repeats the choice of cluster, and goes on to
    /// that of the node if the cluster stays.
    #[must_use]
    pub fn what_if(&self, profile: Option<Profile>, without: Option<&Place>) -> WhatIfView {
        let repeat_at = |level, record: &Option<DecisionView>| match record {
            Some(record) => repeat(record, profile, without),
            None => WhatIfView {
                sentence: format!("no choice of {} is on record for {}", words::noun(level), self.name()),
                level,
                chosen: None,
                candidates: Vec::new(),
            },
        };
        let of_cluster = repeat_at(DecisionLevel::Cluster, &self.cluster);
        let keeps_cluster =
            of_cluster.chosen == self.cluster.as_ref().and_then(|record| record.chosen.clone());
        let is_about_nodes = match without {
            Some(place) => place.node.is_some(),
            None => keeps_cluster && self.node.is_some(),
        };
        if is_about_nodes { repeat_at(DecisionLevel::Node, &self.node) } else { of_cluster }
    }
}

fn repeat(record: &DecisionView, profile: Option<Profile>, without: Option<&Place>) -> WhatIfView {
    let without = without.map(ToString::to_string);
    let mut repeated = DecisionView { filters: Vec::new(), ..record.clone() };
    repeated.candidates.retain(|candidate| Some(&candidate.name) != without.as_ref());
    let was_candidate = repeated.candidates.len() < record.candidates.len();
    if was_candidate && record.level == DecisionLevel::Cluster {
        replay::normalize_clusters(&mut repeated.candidates);
    }
    if let Some(profile) = profile.filter(|profile| *profile != record.profile) {
        replay::apply_profile(&mut repeated.candidates, profile);
    }
    words::describe_parts(&mut repeated.candidates);
    repeated.chosen = None;
    repeated.chosen = words::runner_up(&repeated).map(|best| best.name.clone());

    let premises = [
        profile.map(|it| format!("with the profile {it}")),
        without.as_ref().map(|it| format!("without {it}")),
    ];
    let premises: Vec<String> = premises.into_iter().flatten().collect();
    let premise = if premises.is_empty() { "by the scores alone".to_owned() } else { premises.join(" and ") };
    let noun = words::noun(record.level);
    let result = match (&repeated.chosen, &record.chosen) {
        _ if record.private => {
            "the choice cannot be repeated here, because its scores are private".to_owned()
        }
        (Some(chosen), before) => {
            let still = if before.as_ref() == Some(chosen) { "still " } else { "" };
            format!("{chosen} would {still}be chosen: {}", words::grounds(&repeated))
        }
        (None, None) => format!("the replica would still wait: no {noun} passed the filters"),
        (None, Some(_)) if record.level == DecisionLevel::Node => {
            "the home would have to find another cluster: no other node passed the filters".to_owned()
        }
        (None, Some(_)) => "the home would have to ask again: no other cluster passed the filters".to_owned(),
    };
    let is_newly_green = profile == Some(Profile::Greenness) && record.profile != Profile::Greenness;
    let winner = record.chosen.as_deref().and_then(|chosen| words::candidate(record, chosen));
    let was_joint =
        winner.zip(words::runner_up(record)).is_some_and(|(winner, second)| second.total < winner.total);
    let caveats = [
        was_joint.then_some("this evaluates the replica alone, and it was placed together with others"),
        (without.is_some() && !was_candidate && record.left_out == 0)
            .then_some("that place was no candidate"),
        (is_newly_green && record.level == DecisionLevel::Node && repeated.chosen.is_some())
            .then_some("the idle power of empty nodes is not counted"),
        (record.left_out > 0).then_some("only the best candidates are on record"),
    ];
    let caveats: String = caveats.into_iter().flatten().map(|caveat| format!("; {caveat}")).collect();
    WhatIfView {
        sentence: format!("{premise}, {result}{caveats}"),
        level: record.level,
        chosen: repeated.chosen,
        candidates: repeated.candidates,
    }
}
