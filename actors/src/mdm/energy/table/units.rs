//! Units of carbon intensity, and their spellings in headers.

use std::fmt;
use std::str::FromStr;

use super::header::words_of;

/// The international pound.
const GRAMS_PER_POUND: f64 = 453.592_37;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mass {
    Gram,
    Kilogram,
    Tonne,
    Pound,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Energy {
    KilowattHour,
    MegawattHour,
}

/// A mass for an amount of energy, such as lb/MWh.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unit {
    mass: Mass,
    energy: Energy,
}

/// The unit that a name states.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StatedUnit {
    Known(Unit),
    /// It states none, or only parts that agree with g/kWh.
    Open,
    /// It states a part of another unit, as `co2_lbs` does.
    Unknown,
}

fn mass_of(word: &str) -> Option<Mass> {
    match word.strip_suffix("per").unwrap_or(word) {
        "g" | "gr" | "geq" | "gram" | "grams" | "gramm" | "grammes" => Some(Mass::Gram),
        "kg" | "kgs" | "kgeq" | "kilogram" | "kilograms" => Some(Mass::Kilogram),
        "t" | "ton" | "tons" | "tonne" | "tonnes" => Some(Mass::Tonne),
        "lb" | "lbs" | "pound" | "pounds" => Some(Mass::Pound),
        _ => None,
    }
}

fn energy_of(word: &str) -> Option<Energy> {
    match word {
        "kwh" => Some(Energy::KilowattHour),
        "mwh" => Some(Energy::MegawattHour),
        _ => None,
    }
}

impl StatedUnit {
    pub(super) fn of(words: &[String]) -> Self {
        let before_energy = words.iter().take_while(|word| energy_of(word).is_none());
        let mass = before_energy.filter_map(|word| mass_of(word)).last();
        let energy = words.iter().find_map(|word| energy_of(word));
        let other_units = ["short", "mg", "kt", "mt", "wh", "gwh", "twh", "mj", "gj", "mmbtu"];
        // `MT` may also be Malta, beside a whole unit.
        let is_foreign =
            |word: &String| other_units.contains(&word.as_str()) && (mass.is_none() || word != "mt");
        match (mass, energy) {
            _ if words.iter().any(is_foreign) => Self::Unknown,
            (Some(mass), Some(energy)) => Self::Known(Unit { mass, energy }),
            (None | Some(Mass::Gram), None) | (None, Some(Energy::KilowattHour)) => Self::Open,
            _ => Self::Unknown,
        }
    }
}

impl Unit {
    pub(super) const GRAMS_PER_KWH: Self = Self { mass: Mass::Gram, energy: Energy::KilowattHour };
    pub(super) const POUNDS_PER_MWH: Self = Self { mass: Mass::Pound, energy: Energy::MegawattHour };

    /// Converts a number in this unit to g/kWh.
    pub(super) fn to_grams_per_kwh(self, number: f64) -> f64 {
        let grams = match self.mass {
            Mass::Gram => 1.0,
            Mass::Kilogram => 1e3,
            Mass::Tonne => 1e6,
            Mass::Pound => GRAMS_PER_POUND,
        };
        match self.energy {
            Energy::KilowattHour => number * grams,
            Energy::MegawattHour => number * grams / 1e3,
        }
    }
}

impl FromStr for Unit {
    /// The form that was expected.
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match StatedUnit::of(&words_of(text)) {
            StatedUnit::Known(unit) => Ok(unit),
            StatedUnit::Open | StatedUnit::Unknown => Err("g, kg, t or lb per kWh or MWh, such as lb/MWh"),
        }
    }
}

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mass = match self.mass {
            Mass::Gram => "g",
            Mass::Kilogram => "kg",
            Mass::Tonne => "t",
            Mass::Pound => "lb",
        };
        let energy = match self.energy {
            Energy::KilowattHour => "kWh",
            Energy::MegawattHour => "MWh",
        };
        write!(f, "{mass}/{energy}")
    }
}
