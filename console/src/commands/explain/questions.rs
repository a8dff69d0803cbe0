//! The questions of `codeco explain` about single places. The records answer them as on a member, and a member is
//! asked only for what the leads say now.

use std::collections::{BTreeMap, BTreeSet};

use codeco_api::reasons::{Choices, Place, WhatIfView, WhyNotView, group_by_reason, why_not_in};
use codeco_protocol::api::{
    Choice as _, DecisionView, List, NodeView, Profile, ReplicaPhase, ReplicaView, Standing,
};
use serde::Serialize;

use super::ExplainArgs;
use crate::client::Client;
use crate::commands::fetch_by_name;
use crate::failure::Failure;
use crate::object::{self, Kind};
use crate::render::clean;
use crate::render::explain::why_not;
use crate::render::replicas::replica_name;
use crate::session::{Output, Session};

/// Maximum number of replicas for which one command has a place asked.
const SURVEYED_REPLICAS_MAX: usize = 16;
/// Maximum number of waiting services whose refusals are listed.
const SURVEYED_SERVICES_MAX: usize = 4;
/// Maximum number of reasons that are listed for one waiting service.
const REASONS_LISTED_MAX: usize = 12;

/// A question about the replicas of an application.
pub(super) enum Question {
    WhyNot(Place),
    WhatIf { profile: Option<Profile>, without: Option<Place> },
}

/// The answer for one replica.
#[derive(Serialize)]
pub(super) struct Answer<T> {
    replica: String,
    #[serde(flatten)]
    view: T,
}

/// The answers to one question. In JSON they are a further field of the list of decisions.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Answers {
    WhyNot(Vec<Answer<WhyNotView>>),
    WhatIf(Vec<Answer<WhatIfView>>),
}

pub(super) fn parse_profile(text: &str) -> Result<Profile, String> {
    Profile::from_name(text).ok_or_else(|| format!("expected one of {}", Profile::NAMES.join(", ")))
}

impl Question {
    pub(super) fn of(arguments: &ExplainArgs, client: &Client) -> Result<Option<Self>, Failure> {
        if let Some(place) = &arguments.why_not {
            return Ok(Some(Self::WhyNot(find_place(client, place)?)));
        }
        let without = arguments.without.as_deref().map(|place| find_place(client, place)).transpose()?;
        let profile = arguments.if_profile;
        Ok((profile.is_some() || without.is_some()).then_some(Self::WhatIf { profile, without }))
    }

    pub(super) fn answer(
        &self,
        client: &Client,
        replicas: &[ReplicaView],
        decisions: &[DecisionView],
        session: &mut Session<'_>,
    ) -> Result<Answers, Failure> {
        let choices = choices_of(replicas, decisions);
        match self {
            Self::WhyNot(place) if choices.is_empty() => {
                Ok(Answers::WhyNot(of_each_decision(place, decisions)))
            }
            Self::WhyNot(place) => ask_why_not(client, &choices, place, session).map(Answers::WhyNot),
            Self::WhatIf { .. } if choices.is_empty() => {
                Err(Failure::not_found("a replica to ask about").next("`codeco get replicas` lists them"))
            }
            Self::WhatIf { profile, without } => {
                let answer = |it: &Choices| Answer {
                    replica: replica_name(&it.replica),
                    view: it.what_if(*profile, without.as_ref()),
                };
                Ok(Answers::WhatIf(choices.iter().map(answer).collect()))
            }
        }
    }
}

impl Answers {
    pub(super) fn write(
        &self,
        list: &List<DecisionView>,
        output: Output,
        session: &mut Session<'_>,
    ) -> Result<(), Failure> {
        if let Some(as_yaml) = output.yaml() {
            let mut value = serde_json::to_value(list).unwrap_or_default();
            if let (Some(fields), Ok(serde_json::Value::Object(answers))) =
                (value.as_object_mut(), serde_json::to_value(self))
            {
                fields.extend(answers);
            }
            return session.write_value(&value, as_yaml);
        }
        let text: String = match self {
            Self::WhyNot(answers) => answers.iter().map(|it| why_not(&it.replica, &it.view)).collect(),
            Self::WhatIf(answers) => answers
                .iter()
                .map(|it| [&it.replica, ": ", &clean(&it.view.sentence), "\n"].concat())
                .collect(),
        };
        Ok(session.stdout.write_all(text.as_bytes())?)
    }
}

fn find_place(client: &Client, text: &str) -> Result<Place, Failure> {
    match object::parse(&[text.to_owned()])? {
        (Kind::Node, Some(name)) => {
            let node: NodeView = fetch_by_name(client, Kind::Node, &name)?;
            Ok(Place { cluster: node.cluster, node: Some(node.name) })
        }
        // Decisions may refer to clusters that no longer exist.
        (Kind::Cluster, Some(name)) => name.parse().map_err(Failure::usage),
        _ => Err(Failure::usage(format!("{text:?}: expected node/NAME or cluster/NAME"))),
    }
}

/// Returns each replica once, with its decisions. Its first row is that of its main copy.
fn choices_of(replicas: &[ReplicaView], decisions: &[DecisionView]) -> Vec<Choices> {
    let mut by_replica: BTreeMap<_, Vec<DecisionView>> = BTreeMap::new();
    for decision in decisions {
        by_replica.entry((&decision.service, decision.index)).or_default().push(decision.clone());
    }
    let mut seen = BTreeSet::new();
    let main_rows = replicas.iter().filter(|it| seen.insert((&it.service, it.index)));
    main_rows
        .map(|it| {
            Choices::of(it.clone(), by_replica.get(&(&it.service, it.index)).map_or(&[], Vec::as_slice))
        })
        .collect()
}

fn ask_why_not(
    client: &Client,
    choices: &[Choices],
    place: &Place,
    session: &mut Session<'_>,
) -> Result<Vec<Answer<WhyNotView>>, Failure> {
    let mut answers = Vec::new();
    let mut warnings = BTreeSet::new();
    let mut surveyed = 0;
    for of_replica in choices {
        let mut view = of_replica.why_not(place, None);
        if of_replica.needs_survey(place) && warnings.is_empty() {
            surveyed += 1;
            if surveyed > SURVEYED_REPLICAS_MAX {
                warnings.insert(format!(
                    "{place} was asked now about {SURVEYED_REPLICAS_MAX} replicas only; --service and --index choose others"
                ));
            } else {
                match client.why_not(&of_replica.replica, place) {
                    Ok(present) => view = present,
                    Err(failure) => drop(warnings.insert(unsurveyed(&failure))),
                }
            }
        }
        answers.push(Answer { replica: replica_name(&of_replica.replica), view });
    }
    session.warn(&Vec::from_iter(warnings))?;
    Ok(answers)
}

/// Answers without the replicas, as for a deleted application.
fn of_each_decision(place: &Place, decisions: &[DecisionView]) -> Vec<Answer<WhyNotView>> {
    let replica = |it: &DecisionView| format!("{}/{}-{}", it.app, it.service, it.index);
    let answer =
        |it: &DecisionView| Some(Answer { replica: replica(it), view: why_not_in(it, &place.to_string())? });
    let mut answers: Vec<_> = decisions.iter().filter_map(answer).collect();
    if answers.is_empty() {
        let sentence = format!("{place} is in no decision that is on record");
        let view = WhyNotView { standing: Standing::NotAsked, sentence, reasons: Vec::new() };
        answers.extend(decisions.first().map(|it| Answer { replica: replica(it), view }));
    }
    answers
}

fn unsurveyed(failure: &Failure) -> String {
    let why = &failure.body.message;
    format!("the leaders were not asked, so only recorded reasons are shown: {why}")
}

/// Renders the filters that each place fails now, for one waiting replica of each service.
pub(super) fn present_refusals(
    client: &Client,
    replicas: &[ReplicaView],
    session: &mut Session<'_>,
) -> Result<String, Failure> {
    let choices = choices_of(replicas, &[]);
    let mut services = BTreeSet::new();
    let waiting = choices.iter().filter(|it| it.is_waiting()).map(|it| &it.replica);
    let waiting =
        waiting.filter(|replica| replica.phase != ReplicaPhase::Lost && services.insert(&replica.service));
    let mut text = String::new();
    for (number, replica) in waiting.enumerate() {
        if number == SURVEYED_SERVICES_MAX {
            text += "\nMore services wait; --service NAME shows what their nodes lack\n";
            break;
        }
        let mut view = match client.placement(replica) {
            Ok(view) => view,
            Err(failure) => return session.warn(&[unsurveyed(&failure)]).map(|()| text),
        };
        session.warn(&view.warnings)?;
        // Once a cluster has the replica, the refusals of the others are of the past.
        view.refusals
            .retain(|it| replica.cluster.as_ref().is_none_or(|cluster| it.cluster == cluster.as_str()));
        let mut lines = group_by_reason(&view.refusals);
        if lines.len() > REASONS_LISTED_MAX {
            let more = lines.split_off(REASONS_LISTED_MAX).len();
            lines.push(format!("and {more} more reasons; --why-not PLACE has all of one place"));
        }
        if !lines.is_empty() {
            text += &format!("\nPlaces for {}-{} now:\n", replica.service, replica.index);
            text.extend(lines.iter().map(|line| format!("  {}\n", clean(line))));
        }
    }
    Ok(text)
}
