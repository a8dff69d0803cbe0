//! Parser for tables of carbon intensities, as grid operators publish them and spreadsheets save them.
//!
//! The header names the columns: one with the intensity and its unit, and optionally one with the time and
//! some with the zone. Without a header the columns are time and g/kWh.

use std::collections::BTreeSet;

use codeco_protocol::api::parse_rfc3339;
use codeco_protocol::carbon::INTENSITY_MAX;
use codeco_protocol::text::{cells, decimal};
use codeco_protocol::units::WallTime;

use super::intensity::Intensity;

/// Parts of the name of a column with intensities, the most specific first.
const VALUE_WORDS: [&str; 6] = ["/kwh", "/mwh", "intensity", "co2", "co₂", "carbon"];
const TIME_WORDS: [&str; 4] = ["time", "date", "from", "start"];
const ZONE_WORDS: [&str; 5] = ["zone", "region", "country", "location", "area"];
/// Units other than g/kWh and kg/MWh: the part before the slash, the part after it, and the factor.
const UNITS: [(&str, &str, f64); 4] =
    [("kg", "kwh", 1e3), ("t", "kwh", 1e6), ("t", "mwh", 1e3), ("lb", "mwh", 0.453_592)];
/// Maximum number of zones that an error lists.
const ZONES_SHOWN: usize = 6;

struct Columns {
    value: usize,
    time: Option<usize>,
    zones: Vec<usize>,
    /// The factor from the values to g/kWh.
    factor: f64,
}

impl Columns {
    fn of_header(line: &str) -> Option<Self> {
        let names: Vec<String> =
            cells(line).iter().map(|cell| cell.to_lowercase().replace(" per ", "/")).collect();
        let has = |index: &usize, words: &[&str]| words.iter().any(|word| names[*index].contains(word));
        let value = VALUE_WORDS.iter().find_map(|word| (0..names.len()).find(|index| has(index, &[word])))?;
        let others = || (0..names.len()).filter(|index| *index != value);
        let time = others().find(|index| has(index, &TIME_WORDS));
        let zones = others().filter(|index| Some(*index) != time && has(index, &ZONE_WORDS)).collect();
        Some(Self { value, time, zones, factor: factor_of(&names[value]) })
    }
}

fn factor_of(name: &str) -> f64 {
    let Some((mass, energy)) = name.split_once('/') else { return 1.0 };
    let mass = mass.replace("co2", " ").replace("co₂", " ");
    let words = mass.split(|c: char| !c.is_alphabetic());
    let words: Vec<&str> = words
        .map(|word| match word {
            "ton" | "tons" | "tonne" | "tonnes" => "t",
            "lbs" => "lb",
            other => other,
        })
        .collect();
    let unit =
        UNITS.iter().find(|(unit, per, _)| words.contains(unit) && energy.trim_start().starts_with(per));
    unit.map_or(1.0, |(.., factor)| *factor)
}

/// Parses seconds since 1970, or a date as in RFC 3339 whose seconds, zone or whole time may be missing.
fn parse_time(cell: &str) -> Option<WallTime> {
    if let Ok(seconds) = cell.parse::<u32>() {
        return Some(WallTime(u64::from(seconds) * 1_000)).filter(|_| cell.len() >= 9);
    }
    let text = cell.to_uppercase().replace(" UTC", "Z").replacen(' ', "T", 1).replace(' ', "");
    let (date, time) = text.split_once('T').unwrap_or((&text, "00:00"));
    let (clock, zone) = time.find(['Z', '+', '-']).map_or((time, "Z"), |at| time.split_at(at));
    let seconds = if clock.matches(':').count() == 1 { ":00" } else { "" };
    let zero = if clock.find(':') == Some(1) { "0" } else { "" };
    parse_rfc3339(&format!("{date}T{zero}{clock}{seconds}{zone}"))
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
fn parse_value(cell: &str, factor: f64) -> Option<u16> {
    let value = (decimal(cell)? * factor).round();
    (0.0..=f64::from(INTENSITY_MAX)).contains(&value).then_some(value as u16)
}

/// Reads the intensities of `zone`. A table with one zone needs none.
///
/// # Errors
/// The line and its problem.
pub fn read_intensities(text: &str, zone: Option<&str>) -> Result<Intensity, String> {
    let is_filled =
        |(_, line): &(usize, &str)| line.chars().any(char::is_alphanumeric) && !line.starts_with('#');
    let lines: Vec<(usize, &str)> = (1..).zip(text.lines()).filter(is_filled).collect();
    let is_data =
        |line: &str| cells(line).iter().any(|cell| decimal(cell).is_some() || parse_time(cell).is_some());
    let first = lines.iter().position(|(_, line)| is_data(line)).ok_or("it has no row with a number")?;
    // Titles may stand above the header.
    let columns = match lines[..first].last().map(|(_, line)| Columns::of_header(line)) {
        Some(Some(columns)) => columns,
        _ => match cells(lines[first].1).len() {
            1 => Columns { value: 0, time: None, zones: Vec::new(), factor: 1.0 },
            2 => Columns { value: 1, time: Some(0), zones: Vec::new(), factor: 1.0 },
            _ => return Err("no header names the column with the intensity, such as `gCO2/kWh`".to_owned()),
        },
    };
    let rows: Vec<(usize, Vec<&str>)> =
        lines[first..].iter().map(|(number, line)| (*number, cells(line))).collect();
    let rows = of_zone(rows, &columns, zone)?;
    let mut points = Vec::new();
    for (number, row) in &rows {
        let cell = |index: usize| row.get(index).copied().unwrap_or_default();
        let wrong =
            |index, expected: &str| format!("line {number}: found {:.40?}, expected {expected}", cell(index));
        // Sources leave the hours empty that they have not measured.
        if cell(columns.value).is_empty() {
            continue;
        }
        let value = parse_value(cell(columns.value), columns.factor)
            .ok_or_else(|| wrong(columns.value, &format!("0 to {INTENSITY_MAX} g/kWh")))?;
        let Some(time) = columns.time else {
            let several = format!("it has {} rows but no column `time`", rows.len());
            return if rows.len() == 1 { Ok(Intensity::Constant(value)) } else { Err(several) };
        };
        points.push((
            parse_time(cell(time)).ok_or_else(|| wrong(time, "a time such as 2026-11-05 08:30"))?,
            value,
        ));
    }
    Intensity::timed(points).ok_or_else(|| "it has no row with an intensity".to_owned())
}

type Rows<'a> = Vec<(usize, Vec<&'a str>)>;

fn of_zone<'a>(mut rows: Rows<'a>, columns: &Columns, zone: Option<&str>) -> Result<Rows<'a>, String> {
    let names_of = |row: &[&'a str]| -> Vec<&'a str> {
        columns.zones.iter().filter_map(|index| row.get(*index).copied()).collect()
    };
    let zones: BTreeSet<Vec<&str>> = rows.iter().map(|(_, row)| names_of(row)).collect();
    if zones.len() <= 1 {
        return Ok(rows);
    }
    rows.retain(|(_, row)| {
        zone.is_some_and(|zone| names_of(row).iter().any(|name| name.eq_ignore_ascii_case(zone)))
    });
    if rows.is_empty() {
        let shown: Vec<String> =
            zones.iter().take(ZONES_SHOWN).map(|names| format!("{:.40}", names.join("/"))).collect();
        let wanted = zone.map_or("no zone is chosen".to_owned(), |zone| format!("it has no zone {zone:?}"));
        return Err(format!("{wanted}: name one with --carbon-zone, such as {}", shown.join(", ")));
    }
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_gives_the_same_intensities_however_it_is_saved() {
        let clean =
            read_intensities("time,intensity\n2026-11-05T08:00:00Z,320\n2026-11-05T09:00:00Z,251\n", None);
        assert_eq!(clean.clone().unwrap().at(parse_rfc3339("2026-11-05T09:30:00Z").unwrap()), Some(251));
        for saved in [
            "2026-11-05 09:00,250.6\n2026-11-05 8:00,320\n",
            "1793865600\t320\r\n\r\n1793869200\t251\r\n",
            "Carbon of the grid;;\n;;\nDATE;kg CO2 per kWh;\n2026-11-05 09:00+01:00;0,320;\n2026-11-05t09:00z;0,251;\n",
            "\"Datetime (UTC)\",Zone Id,Low Carbon Percentage,gCO₂eq/kWh (direct)\n2026-11-05 08:00:00,DE,55,320\n\
             2026-11-05 08:00:00,FR,95,40\n2026-11-05 09:00:00 UTC,DE,60,251\n2026-11-05 10:00:00,DE,,\n",
            "start,tCO2e/MWh\n2026-11-05 08:00,0.32\n2026-11-05 09:00,0.251\n",
        ] {
            assert_eq!(read_intensities(saved, Some("de")), clean, "{saved}");
        }
    }

    #[test]
    fn table_without_times_gives_the_constant_of_a_zone() {
        let table = "Region,Location,CO2e (metric ton/kWh)\nnorth,Ayton,0.000479\nsouth,Beeton,0.0001\n";
        assert_eq!(read_intensities(table, Some("Beeton")), Ok(Intensity::Constant(100)));
        assert_eq!(read_intensities("319\n", None), Ok(Intensity::Constant(319)));
        assert!(read_intensities(table, None).unwrap_err().contains("--carbon-zone, such as north/Ayton"));
    }

    #[test]
    fn wrong_table_is_refused_with_its_cause() {
        for (table, cause) in [
            ("time,intensity\n", "no row with a number"),
            ("time,intensity\n2026-11-05,320000\n", "line 2: found \"320000\", expected 0 to 2000 g/kWh"),
            ("time,intensity\n05.11.2026 08:00,320\n", "line 2: found \"05.11.2026 08:00\", expected a time"),
            ("intensity\n1\n2\n", "no column `time`"),
            ("a,b,c\n1,2,3\n", "no header names the column"),
        ] {
            let error = read_intensities(table, None).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
