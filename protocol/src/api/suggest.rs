//! «Did you mean» suggestions: finds the closest of a few known words.
//!
//! The distance is that of optimal string alignment: insertions, deletions, replacements and swaps of neighbours.

use strsim::osa_distance;

/// Returns the known word closest to `word`, if it is close enough to be a typo.
#[must_use]
pub fn nearest<'a>(word: &str, known: &[&'a str]) -> Option<&'a str> {
    // A long word is not a typo of a known one, and the distance takes quadratic time.
    if word.len() > 64 {
        return None;
    }
    let folded = word.to_lowercase();
    // Up to a third of the longer word may differ, and always one character.
    known
        .iter()
        .map(|k| (osa_distance(&folded, &k.to_lowercase()), *k))
        .filter(|(d, k)| *d <= (k.len().max(word.len()) / 3).max(1))
        .min_by_key(|(d, _)| *d)
        .map(|(_, k)| k)
}

/// Returns the known word that `word` misspells; stricter than `nearest`. Case, separators and a plural are
/// ignored. Beyond that, one character may differ from a length of 5, and two from a length of 12.
pub(super) fn misspelt<'a>(word: &str, known: &[&'a str]) -> Option<&'a str> {
    let fold = |text: &str| text.to_lowercase().replace(['_', '-'], "").trim_end_matches('s').to_owned();
    let folded = fold(word);
    let distance_max = match folded.len() {
        0..5 => 0,
        5..12 => 1,
        12..=64 => 2,
        _ => return None,
    };
    let near = known.iter().map(|known| (osa_distance(&folded, &fold(known)), *known));
    near.filter(|(distance, _)| *distance <= distance_max).min().map(|(_, known)| known)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn suggestion_is_made_only_for_typos() {
        let known = ["appName", "qosClass", "securityClass"];
        assert_eq!(nearest("appname", &known), Some("appName"));
        assert_eq!(nearest("qosCalss", &known), Some("qosClass"));
        assert_eq!(nearest("volumes", &known), None);
        assert_eq!(nearest("", &known), None);
        assert_eq!(nearest(&"a".repeat(10_000), &known), None);
    }
}
