//! Numbers with decimal marks and thousands marks. `1,050` has two readings, so a column is settled as a whole.

use codeco_protocol::carbon::INTENSITY_MAX;

use super::TableError;
use super::units::Unit;

/// The marks with which providers and spreadsheets say that a value is missing.
const GAPS: [&str; 14] =
    ["", "-", "--", "–", "na", "n/a", "n.a.", "#n/a", "#nv", "nan", "nd", "n/e", "null", "none"];
/// Intensity in g/kWh from which on a column's plain values show that `1,050` beside them is not about 1.
const HUNDREDS: f64 = 100.0;

pub(super) fn is_gap(cell: &str) -> bool {
    GAPS.iter().any(|gap| gap.eq_ignore_ascii_case(cell))
}

pub(super) fn is_number(cell: &str) -> bool {
    number(cell, '.').or_else(|| number(cell, ',')).is_some()
}

fn number(cell: &str, decimal_mark: char) -> Option<f64> {
    let (whole, fraction) = cell.split_once(decimal_mark).unwrap_or((cell, ""));
    let mut groups = whole.split(['.', ',', ' ', '\'', '’', '\u{a0}', '\u{202f}']);
    let first = groups.next()?;
    let mut plain = first.to_owned();
    for group in groups {
        if group.len() != 3 || !(1..=3).contains(&first.len()) || first.starts_with('0') {
            return None;
        }
        plain.push_str(group);
    }
    if !fraction.is_empty() {
        plain.push('.');
        plain.push_str(fraction);
    }
    plain.parse().ok().filter(|number: &f64| number.is_finite())
}

/// A cell in g/kWh, by each decimal mark with which it is a possible intensity.
#[derive(Debug, Clone, Copy)]
pub(super) enum Amount {
    /// It has no mark that matters.
    Plain(f64),
    WithPoint(f64),
    WithComma(f64),
    Either {
        with_point: f64,
        with_comma: f64,
    },
}

impl Amount {
    pub(super) fn parse(cell: &str, unit: Unit) -> Option<Self> {
        let possible = 0.0..f64::from(INTENSITY_MAX) + 0.5;
        let read =
            |mark| Some(unit.to_grams_per_kwh(number(cell, mark)?)).filter(|grams| possible.contains(grams));
        if !cell.contains(['.', ',']) {
            return read('.').map(Self::Plain);
        }
        match (read('.'), read(',')) {
            (Some(with_point), Some(with_comma)) => Some(Self::Either { with_point, with_comma }),
            (Some(grams), None) => Some(Self::WithPoint(grams)),
            (None, grams) => grams.map(Self::WithComma),
        }
    }

    pub(super) fn largest(self) -> f64 {
        match self {
            Self::Plain(grams) | Self::WithPoint(grams) | Self::WithComma(grams) => grams,
            Self::Either { with_point, with_comma } => with_point.max(with_comma),
        }
    }
}

/// Returns each amount in whole g/kWh. `lines` has the line of each.
#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
pub(super) fn settle(amounts: &[Amount], lines: &[usize]) -> Result<Vec<u16>, TableError> {
    let has_points = amounts.iter().any(|amount| matches!(amount, Amount::WithPoint(_)));
    let has_commas = amounts.iter().any(|amount| matches!(amount, Amount::WithComma(_)));
    let has_hundreds =
        amounts.iter().any(|amount| matches!(amount, Amount::Plain(grams) if *grams >= HUNDREDS));
    let settled = |(amount, line): (&Amount, &usize)| {
        let grams = match *amount {
            Amount::Either { with_point, .. } if has_points && !has_commas => with_point,
            Amount::Either { with_comma, .. } if has_commas && !has_points => with_comma,
            // A reading below 1 g/kWh, as of `1,050` lb/MWh, is no rival to one of hundreds.
            Amount::Either { with_point, with_comma }
                if !has_hundreds && with_point.min(with_comma) >= 1.0 =>
            {
                return Err(TableError::AmbiguousNumber(*line));
            }
            other => other.largest(),
        };
        Ok(grams.round() as u16)
    };
    amounts.iter().zip(lines).map(settled).collect()
}
