//! «Did you mean» suggestions: finds the closest of a few known words.

/// Returns the known word closest to `word`, if it is close enough to be a typo.
pub(super) fn nearest<'a>(word: &str, known: &[&'a str]) -> Option<&'a str> {
    // A long word is not a typo of a known one, and the distance takes quadratic time.
    if word.len() > 64 {
        return None;
    }
    let folded = word.to_lowercase();
    // Up to a third of the longer word may differ, and always one character.
    known
        .iter()
        .map(|k| (distance(&folded, &k.to_lowercase()), *k))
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
    let near = known.iter().map(|known| (distance(&folded, &fold(known)), *known));
    near.filter(|(distance, _)| *distance <= distance_max).min().map(|(_, known)| known)
}

/// Optimal string alignment distance: insertions, deletions, replacements and swaps of neighbours.
fn distance(a: &str, b: &str) -> usize {
    let (a, b): (Vec<char>, Vec<char>) = (a.chars().collect(), b.chars().collect());
    let width = b.len() + 1;
    // `rows[i][j]` is the distance between the first `i` characters of `a` and the first `j` of `b`.
    let mut rows: Vec<Vec<usize>> = vec![vec![0; width]; a.len() + 1];
    rows[0] = (0..width).collect();
    for i in 1..=a.len() {
        rows[i][0] = i;
        for j in 1..width {
            let substitution_cost = usize::from(a[i - 1] != b[j - 1]);
            let mut best =
                (rows[i - 1][j] + 1).min(rows[i][j - 1] + 1).min(rows[i - 1][j - 1] + substitution_cost);
            if i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1] {
                best = best.min(rows[i - 2][j - 2] + 1);
            }
            rows[i][j] = best;
        }
    }
    rows[a.len()][b.len()]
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
