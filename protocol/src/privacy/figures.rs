//! Sentences without their figures. Many sentences come from runtimes and from other versions, so the rule names
//! the numbers that may stay in them, and removes all others.

/// The word in place of a figure.
pub const HIDDEN: &str = "[private]";

/// A whole number after one of these words is an identifier.
const IDENTIFIED: [&str; 9] =
    ["code", "generation", "index", "port", "revision", "signal", "status", "term", "version"];
/// A whole number before one of these words counts places or copies, which other members know.
const COUNTED: [&str; 13] = [
    "node", "nodes", "cluster", "clusters", "replica", "replicas", "copy", "copies", "voters", "has", "have",
    "lacks", "lack",
];
/// A whole number before one of these phrases, and then a count, is a part of that count.
const PART_OF: [&[&str]; 2] = [&["of"], &["of", "at", "most"]];

fn bare(word: &str) -> &str {
    word.trim_matches(|c: char| !c.is_alphanumeric())
}

/// Returns `text` with [`HIDDEN`] in place of each amount. Names such as `node-1` stay.
#[must_use]
pub fn without_figures(text: &str) -> String {
    let words: Vec<&str> = text.split(' ').collect();
    let is_among = |list: &[&str], index: Option<usize>| {
        index.and_then(|index| words.get(index)).is_some_and(|word| list.contains(&bare(word)))
    };
    let is_whole = |word: &str| bare(word).bytes().all(|byte| byte.is_ascii_digit());
    let is_count = |index: usize| {
        words.get(index).is_some_and(|word| is_whole(word) && word.ends_with(|c: char| c.is_ascii_digit()))
            && is_among(&COUNTED, Some(index + 1))
    };
    let is_part_of_count = |index: usize| {
        PART_OF
            .iter()
            .any(|phrase| words[index + 1..].starts_with(phrase) && is_count(index + 1 + phrase.len()))
    };
    let reduce = |(index, word): (usize, &&str)| {
        let is_named = is_among(&IDENTIFIED, index.checked_sub(1));
        // A refusal counts the nodes of each reason so, as in `2× node is cordoned`.
        let is_tally = word.ends_with('×');
        if is_whole(word) && (is_named || is_tally || is_count(index) || is_part_of_count(index)) {
            (*word).to_owned()
        } else {
            hide_numbers(word)
        }
    };
    words.iter().enumerate().map(reduce).collect::<Vec<_>>().join(" ")
}

/// Hides each run of a word that begins with a digit, as in `(300m)` and `cpu=0.5`.
fn hide_numbers(word: &str) -> String {
    let is_of_run = |c: char| c.is_alphanumeric() || matches!(c, '-' | '_' | '.');
    let hide = |piece: &str| {
        let run = piece.trim_end_matches(|c: char| !c.is_alphanumeric());
        let is_number = run.trim_start_matches(['-', '.']).starts_with(|c: char| c.is_ascii_digit());
        if is_number { format!("{HIDDEN}{}", &piece[run.len()..]) } else { piece.to_owned() }
    };
    word.split_inclusive(|c: char| !is_of_run(c)).map(hide).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_go_and_names_counts_and_identifiers_stay() {
        for (text, expected) in [
            ("not enough cpu: wants 1500m, 2 free", "not enough cpu: wants #, # free"),
            (
                "3 nodes: 2 have less than 1.5Gi memory free (largest free: 12Mi on edge-1/node-2).",
                "3 nodes: 2 have less than # memory free (largest free: # on edge-1/node-2).",
            ),
            (
                "node has 1 of at most 1 copies; it would fit if `placement.spread` allowed more than 1 replica",
                "node has 1 of at most 1 copies; it would fit if `placement.spread` allowed more than 1 replica",
            ),
            ("2 of 3 nodes use 5 of 8 cores, 7 of", "2 of 3 nodes use # of # cores, # of"),
            ("2× not enough cpu: 3 free; 1.5× more", "2× not enough cpu: # free; #× more"),
            ("exit code 3 on port 8080", "exit code 3 on port 8080"),
            ("cpu=0.5,memory=-3 at 14:00; 62 %", "cpu=#,memory=# at #:#; # %"),
            ("it needs 7.2 replicas, or 9, nodes say", "it needs # replicas, or #, nodes say"),
            ("größer: 5 µs", "größer: # µs"),
        ] {
            let reduced = without_figures(text);
            assert_eq!(reduced.replace(HIDDEN, "#"), expected);
            assert_eq!(without_figures(&reduced), reduced);
        }
    }
}
