//! Conventions of providers that their headers do not state. `tests/providers.rs` has whole headers.

use codeco_protocol::zone::Zone;

use super::header::Column;
use super::units::{StatedUnit, Unit};

fn has(columns: &[Column], name: &str) -> bool {
    columns.iter().any(|column| column.lowercase.starts_with(name))
}

/// Returns the unit of the column `value`, for a header that leaves it open.
pub(super) fn unit(columns: &[Column], value: &Column) -> StatedUnit {
    let name = value.lowercase.as_str();
    // WattTime's marginal operating emissions rate (legacy-docs.watttime.org, «Introduction»).
    if value.has_word(&["moer"]) {
        return StatedUnit::Known(Unit::POUNDS_PER_MWH);
    }
    // WattTime's newer answers have these names for every signal, and the unit apart from the rows.
    if name == "value" && has(columns, "point_time") {
        return StatedUnit::Unknown;
    }
    let is_of_energinet = name == "co2emission" && has(columns, "minutes5");
    let is_of_rte = name == "taux de co2";
    let is_of_fingrid = name.starts_with("emission factor") && name.contains("in finland");
    if is_of_energinet || is_of_rte || is_of_fingrid {
        return StatedUnit::Known(Unit::GRAMS_PER_KWH);
    }
    StatedUnit::Open
}

/// Returns the time zone of a provider that publishes local times without saying so.
pub(super) fn time_zone(columns: &[Column]) -> Option<Zone> {
    // RTE's éCO2mix.
    if has(columns, "taux de co2") && has(columns, "heure") {
        return Zone::named("Europe/Paris");
    }
    // EirGrid's Smart Grid Dashboard (`parsers/SMARTGRIDDASHBOARD.py` of electricitymaps/electricitymaps-contrib).
    if has(columns, "date & time") && has(columns, "co2 intensity") && has(columns, "region") {
        return Zone::named("Europe/Dublin");
    }
    None
}
