//! The versions of the load model: a row for each, and the details of one.

use codeco_protocol::api::{ModelCard, ModelOrigin, ModelVersionView};
use codeco_protocol::units::{Micros, WallTime};

use super::numbers::{counted, score, since};
use super::{Cell, Column, Row, clean};

fn training(card: &ModelCard) -> String {
    match (card.origin, &card.federation) {
        (_, Some(it)) => {
            format!("by group {}: {}, {}", it.group, counted(it.rounds, "round"), counted(it.sites, "site"))
        }
        (ModelOrigin::Shipped, _) => "shipped".to_owned(),
        (ModelOrigin::Hub, _) => "by a hub".to_owned(),
        (ModelOrigin::Site, _) => "by the site alone".to_owned(),
        (ModelOrigin::Federated | ModelOrigin::Other, _) => "in another way".to_owned(),
    }
}

fn data(card: &ModelCard, now: WallTime) -> String {
    let amount = format!("{} of {}", counted(card.windows, "window"), counted(card.nodes, "node"));
    match card.data_from.zip(card.data_to) {
        Some((from, to)) => format!("{amount}, from {} to {} ago", since(from, now), since(to, now)),
        None => amount,
    }
}

/// Returns `true` for the shipped model itself. A version that restores its weights is signed like any other.
fn is_built_in(card: &ModelCard) -> bool {
    card.origin == ModelOrigin::Shipped && card.restores.is_none()
}

/// A time of 0 stands for no value.
fn age(card: &ModelCard, now: WallTime) -> Option<String> {
    (card.at.0 > 0).then(|| since(card.at, now))
}

impl Row for ModelVersionView {
    const PATH: &'static str = "models/versions";
    const COLUMNS: &'static [Column] = &[
        Column::new("VERSION"),
        Column::new("TRAINED"),
        Column::new("PARENT"),
        Column::new("RESTORES"),
        Column::new("LOSS"),
        Column::new("BEST-BASELINE"),
        Column::new("SIGNED"),
        Column::new("AGE").volatile(),
        Column::wide("MAKER"),
        Column::wide("DATA").volatile(),
    ];

    fn cells(&self, now: WallTime) -> Vec<Cell> {
        let card = &self.card;
        let (own, baselines): (Vec<_>, Vec<_>) = card.losses.iter().partition(|loss| loss.name == "model");
        let best = baselines.into_iter().min_by(|left, right| left.loss.total_cmp(&right.loss));
        vec![
            Cell::new(format!("{}{}", card.version, if self.current { " (current)" } else { "" })),
            Cell::new(training(card)),
            Cell::maybe(card.parent.as_ref()),
            Cell::maybe(card.restores.as_ref()),
            Cell::maybe(own.first().map(|own| score(own.loss)).as_ref()),
            Cell::maybe(best.map(|best| format!("{} {}", best.name, score(best.loss))).as_ref()),
            Cell::new(match self.signed_by {
                Some(_) => "yes",
                None if is_built_in(card) => "built in",
                None => "no",
            }),
            Cell::maybe(age(card, now).as_ref()),
            Cell::new(&card.maker),
            Cell::new(data(card, now)),
        ]
    }

    fn matches_name(&self, name: &str) -> bool {
        self.card.version.to_string() == name
    }
}

/// Returns a line for each known field of a version.
pub(crate) fn details(version: &ModelVersionView, now: WallTime) -> String {
    let card = &version.card;
    let losses: Vec<String> =
        card.losses.iter().map(|it| format!("{} {}", it.name, score(it.loss))).collect();
    let unsigned = if is_built_in(card) {
        "it is built into the binary, and needs no signature"
    } else {
        "nobody whom the fleet trusts"
    };
    let fields = [
        (
            "Model",
            Some(format!("load-forecast/{}{}", card.version, if version.current { ", current" } else { "" })),
        ),
        ("Trained", Some(training(card))),
        ("Maker", Some(card.maker.clone())),
        ("Age", age(card, now)),
        ("Parent", card.parent.map(|it| format!("version {it}"))),
        ("Restores", card.restores.map(|it| format!("version {it}, by an operator's order"))),
        ("Data", Some(data(card, now))),
        ("Step", Some(Micros::from_millis(card.step_ms.into()).to_string())),
        ("Losses", (!losses.is_empty()).then(|| losses.join(", "))),
        ("Digest", Some(card.digest.clone())),
        ("Signed by", Some(version.signed_by.as_deref().unwrap_or(unsigned).to_owned())),
    ];
    let line = |(name, value): (&str, Option<String>)| {
        Some(format!("{:<11}{}\n", format!("{name}:"), clean(&value?)))
    };
    fields.into_iter().filter_map(line).collect()
}
