//! Chooses the column of the intensity, a column of forecasts for the rows that it leaves empty, and their unit.

use codeco_protocol::carbon::INTENSITY_MAX;

use super::header::{self, Column, listed, words_of};
use super::layout::Layout;
use super::numbers::{Amount, is_gap, is_number};
use super::records::Record;
use super::units::{StatedUnit, Unit};
use super::{Doubt, TableError, TableOptions, providers, time_columns, zones};

const FORECAST_WORDS: [&str; 5] = ["forecast", "forecasted", "predicted", "prognosis", "prognose"];
/// Words of columns that hold another quantity, unless they name a unit of intensity.
const OTHER_WORDS: [&str; 24] = [
    "price",
    "preis",
    "prix",
    "cost",
    "ct",
    "eur",
    "usd",
    "gbp",
    "percent",
    "percentage",
    "perc",
    "pct",
    "share",
    "low",
    "zero",
    "free",
    "index",
    "unit",
    "units",
    "version",
    "kw",
    "mw",
    "gw",
    "id",
];
const OTHER_GASES: [&str; 4] = ["ch4", "n2o", "nox", "so2"];
/// A column whose values all stay below this is more likely in kg/kWh than in g/kWh.
const GRAMS_PLAUSIBLE_MIN: f64 = 2.0;

/// The evidence that a column holds intensities, the strongest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    Unit,
    IntensityWord,
    CarbonWord,
    /// Nothing but numbers.
    Numbers,
}

fn evidence(column: &Column, sample: &str) -> Option<Evidence> {
    if OTHER_GASES.iter().any(|gas| column.lowercase.contains(gas)) {
        return None;
    }
    if matches!(StatedUnit::of(&column.words), StatedUnit::Known(_)) {
        return Some(Evidence::Unit);
    }
    if column.has_word(&OTHER_WORDS)
        || column.name.contains(['%', '€', '$', '£'])
        || time_columns::is_time(sample)
    {
        return None;
    }
    let has_numbers = is_number(sample) || is_gap(sample);
    if column.has_part(&["intensit"]) || column.has_word(&["moer"]) {
        Some(if has_numbers { Evidence::IntensityWord } else { Evidence::Numbers })
    } else if !has_numbers {
        None
    } else if column.has_part(&["carbon", "emission"]) {
        Some(Evidence::CarbonWord)
    } else {
        let is_other = column.has_energy() || zones::is_zone(column) || time_columns::is_named(column);
        (!is_other).then_some(Evidence::Numbers)
    }
}

/// Returns the columns with the strongest evidence. Those that mention the zone come before all others.
fn strongest<'a>(mut columns: Vec<(Evidence, &'a Column)>, zone: Option<&str>) -> Vec<&'a Column> {
    let best = columns.iter().map(|(evidence, _)| *evidence).min();
    columns.retain(|(evidence, _)| Some(*evidence) == best);
    let columns = columns.into_iter().map(|(_, column)| column).collect();
    narrowed(columns, |column| zone.is_some_and(|zone| column.mentions(zone)))
}

/// Keeps the preferred columns, if there are any.
fn narrowed(mut columns: Vec<&Column>, is_preferred: impl Fn(&Column) -> bool) -> Vec<&Column> {
    if columns.iter().any(|column| is_preferred(column)) {
        columns.retain(|column| is_preferred(column));
    }
    columns
}

/// Returns the columns that may hold the intensity, and those that may hold its forecast.
fn candidates<'a>(layout: &'a Layout<'_>, zone: Option<&str>) -> (Vec<&'a Column>, Vec<&'a Column>) {
    let judged = |column: &'a Column| Some((evidence(column, layout.sample.cell(column.index))?, column));
    let (mut forecasts, mut measured): (Vec<_>, Vec<_>) =
        layout.columns.iter().filter_map(judged).partition(|(_, column)| column.has_word(&FORECAST_WORDS));
    // A forecast of the demand is none of the intensity.
    forecasts.retain(|(evidence, column)| *evidence < Evidence::Numbers || column.words.len() == 1);
    if !forecasts.is_empty() {
        measured.retain(|(evidence, column)| *evidence < Evidence::Numbers || column.words == ["actual"]);
    }
    // Electricity Maps gives direct and life-cycle emissions, and earlier versions took the direct ones.
    let measured = narrowed(strongest(measured, zone), |column| column.has_word(&["direct"]));
    let mut forecasts = strongest(forecasts, zone);
    if measured.is_empty() {
        return (forecasts, Vec::new());
    }
    if let Some(zone) = zone.filter(|zone| measured.iter().any(|column| column.mentions(zone))) {
        forecasts.retain(|column| column.mentions(zone));
    }
    (measured, forecasts)
}

/// The columns from which the values come.
pub(super) struct ValueColumns {
    pub(super) index: usize,
    pub(super) name: String,
    pub(super) unit: Unit,
    is_unit_assumed: bool,
    /// A column that names the unit in each row, if the header does not.
    unit_column: Option<usize>,
    forecast: Option<(Column, Unit)>,
}

impl ValueColumns {
    pub(super) fn choose(
        layout: &Layout<'_>,
        options: &TableOptions,
        doubts: &mut Vec<Doubt>,
    ) -> Result<Self, TableError> {
        let (measured, mut forecasts) =
            candidates(layout, options.zone.as_deref().or(options.region.as_deref()));
        let value = match (&options.column, measured.as_slice()) {
            (Some(wanted), _) => header::find(&layout.columns, "--carbon-column", wanted)?,
            (None, [only]) => *only,
            (None, []) => return Err(TableError::NoValueColumn(listed(&layout.columns))),
            (None, several) => return Err(TableError::SeveralValueColumns(listed(several.iter().copied()))),
        };
        // Forecasts belong to the measured column, and not to another that the operator prefers.
        if !measured.iter().any(|column| column.index == value.index) {
            forecasts.clear();
        }
        if !forecasts.is_empty() && (forecasts.len() > 1 || measured.len() > 1) {
            doubts.push(Doubt::UnusedForecasts(listed(std::mem::take(&mut forecasts))));
        }
        let (stated, unit_column) = stated_unit(layout, value);
        let unit = match (stated, options.unit) {
            (StatedUnit::Known(stated), Some(given)) if stated != given => {
                return Err(TableError::OtherUnit { column: value.name.clone(), stated, given });
            }
            (StatedUnit::Known(unit), _) | (_, Some(unit)) => Some(unit),
            (StatedUnit::Open, None) => None,
            (StatedUnit::Unknown, None) => return Err(TableError::UnknownUnit(value.name.clone())),
        };
        let is_unit_assumed = unit.is_none();
        doubts.extend(is_unit_assumed.then_some(Doubt::UnitAssumed));
        let unit = unit.unwrap_or(Unit::GRAMS_PER_KWH);
        let forecast = forecasts.first().map(|&column| match StatedUnit::of(&column.words) {
            StatedUnit::Known(own) => (column.clone(), own),
            StatedUnit::Open | StatedUnit::Unknown => (column.clone(), unit),
        });
        Ok(Self {
            index: value.index,
            name: value.name.clone(),
            unit,
            is_unit_assumed,
            unit_column,
            forecast,
        })
    }

    pub(super) fn forecast_name(&self) -> Option<String> {
        self.forecast.as_ref().map(|(column, _)| column.name.clone())
    }

    /// Returns a row's measured value, or else its forecast; `None` if it has neither.
    pub(super) fn amount(
        &self,
        layout: &Layout<'_>,
        record: &Record<'_>,
    ) -> Result<Option<Amount>, TableError> {
        let forecast = self.forecast.as_ref().map(|(column, unit)| (column.index, *unit));
        let mut sources = [(self.index, self.unit)].into_iter().chain(forecast);
        let Some((index, unit)) = sources.find(|(index, _)| !is_gap(record.cell(*index))) else {
            return Ok(None);
        };
        if layout.splits_number(record, index) {
            return Err(TableError::SplitNumber(record.line));
        }
        if let Some(column) = self.unit_column
            && record.cell(column) != layout.sample.cell(column)
        {
            return Err(TableError::cell(
                record.line,
                record.cell(column),
                format!("{unit}, as in the first row"),
            ));
        }
        let cell = record.cell(index);
        let expected = || {
            let read_as =
                if unit == Unit::GRAMS_PER_KWH { String::new() } else { format!(", given in {unit}") };
            TableError::cell(record.line, cell, format!("0 to {INTENSITY_MAX} g/kWh{read_as}"))
        };
        Amount::parse(cell, unit).map(Some).ok_or_else(expected)
    }

    /// Refuses values that the assumed unit would turn into about zero.
    pub(super) fn check_assumed_unit(&self, amounts: &[Amount]) -> Result<(), TableError> {
        let largest = amounts.iter().copied().map(Amount::largest).fold(0.0, f64::max);
        if self.is_unit_assumed && largest > 0.0 && largest < GRAMS_PLAUSIBLE_MIN {
            return Err(TableError::TooSmallForGrams(self.name.clone()));
        }
        Ok(())
    }
}

/// Returns the unit that the table states for a column, and the column of units if it comes from one.
fn stated_unit(layout: &Layout<'_>, value: &Column) -> (StatedUnit, Option<usize>) {
    let in_name = StatedUnit::of(&value.words);
    if in_name != StatedUnit::Open {
        return (in_name, None);
    }
    let in_rows = |column: &Column| {
        let stated = StatedUnit::of(&words_of(layout.sample.cell(column.index)));
        (stated != StatedUnit::Open).then_some((stated, Some(column.index)))
    };
    let of_units =
        layout.columns.iter().filter(|column| column.has_word(&["unit", "units"])).find_map(in_rows);
    of_units.unwrap_or_else(|| (providers::unit(&layout.columns, value), None))
}
