//! The names of a table's columns, as words.

use super::TableError;
use super::findings::{LISTED_MAX, clipped};

/// Maximum number of characters of a name that are split into words.
const NAME_CHARS_MAX: usize = 400;

/// One column.
#[derive(Debug, Clone)]
pub(super) struct Column {
    pub(super) index: usize,
    /// The name for messages; its number from 1 if it has none.
    pub(super) name: String,
    pub(super) lowercase: String,
    pub(super) words: Vec<String>,
}

/// Splits a name into lowercase words. Every spelling of CO₂ becomes the word `carbon`.
pub(super) fn words_of(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut follows_lowercase = false;
    for c in name.replace("kWh", " kwh ").chars().take(NAME_CHARS_MAX) {
        if follows_lowercase && c.is_uppercase() {
            spaced.push(' ');
        }
        follows_lowercase = c.is_lowercase();
        spaced.extend(c.to_lowercase());
    }
    // Windows-1252 has no subscript, so a spreadsheet saves a question mark for it.
    let spellings =
        [("co2", " carbon "), ("co₂", " carbon "), ("co?", " carbon "), ("kwh", " kwh "), ("mwh", " mwh ")];
    for (spelling, word) in spellings {
        spaced = spaced.replace(spelling, word);
    }
    spaced.split(|c: char| !c.is_alphabetic()).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

impl Column {
    pub(super) fn named(index: usize, name: &str) -> Self {
        let shown = if name.is_empty() { (index + 1).to_string() } else { clipped(name) };
        Self { index, lowercase: shown.to_lowercase(), name: shown, words: words_of(name) }
    }

    /// Returns the columns of a table without a header: an intensity, or a time and an intensity.
    pub(super) fn unnamed(width: usize) -> Vec<Self> {
        let meanings: &[&str] = match width {
            1 => &["intensity"],
            2 => &["time", "intensity"],
            _ => &[],
        };
        let column = |index: usize| Self {
            words: words_of(meanings.get(index).copied().unwrap_or_default()),
            ..Self::named(index, "")
        };
        (0..width).map(column).collect()
    }

    pub(super) fn has_word(&self, words: &[&str]) -> bool {
        self.words.iter().any(|word| words.contains(&word.as_str()))
    }

    /// Returns `true` if one of `parts` is within a word, as `time` is in `timestamp`.
    pub(super) fn has_part(&self, parts: &[&str]) -> bool {
        self.words.iter().any(|word| parts.iter().any(|part| word.contains(part)))
    }

    pub(super) fn has_energy(&self) -> bool {
        self.has_word(&["kwh", "mwh"])
    }

    /// Returns `true` if the name has the zone as a whole: `DK1` is not `DK`, and `US-CAL` is not `US`.
    pub(super) fn mentions(&self, zone: &str) -> bool {
        let zone = zone.to_lowercase();
        let continues = |c: char| c.is_alphanumeric() || c == '-';
        self.lowercase.match_indices(&zone).any(|(at, _)| {
            !self.lowercase[..at].ends_with(continues)
                && !self.lowercase[at + zone.len()..].starts_with(continues)
        })
    }
}

/// Lists columns for a message.
pub(super) fn listed<'a>(columns: impl IntoIterator<Item = &'a Column>) -> String {
    let mut columns = columns.into_iter();
    let mut names: Vec<String> =
        columns.by_ref().take(LISTED_MAX).map(|column| format!("{:?}", column.name)).collect();
    names.extend(columns.next().map(|_| "…".to_owned()));
    names.join(", ")
}

/// Returns the column that an option names: by its name, its number, or a part of its name.
pub(super) fn find<'a>(
    columns: &'a [Column],
    option: &'static str,
    wanted: &str,
) -> Result<&'a Column, TableError> {
    let lowercase = wanted.trim().to_lowercase();
    let only = |fits: &dyn Fn(&Column) -> bool| {
        let mut fitting = columns.iter().filter(|column| fits(column));
        fitting.next().filter(|_| fitting.next().is_none())
    };
    only(&|column| column.lowercase == lowercase)
        .or_else(|| only(&|column| lowercase.parse() == Ok(column.index + 1)))
        .or_else(|| only(&|column| column.lowercase.contains(&lowercase)))
        .ok_or_else(|| TableError::NoSuchColumn { option, wanted: clipped(wanted), columns: listed(columns) })
}
