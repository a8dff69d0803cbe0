//! Likely causes of YAML syntax errors that the parser's message does not reveal.

/// Characters from web pages and word processors that resemble YAML syntax: the character, its name and its
/// replacement.
const LOOKALIKES: [(char, &str, &str); 9] = [
    ('\u{a0}', "a no-break space", "a space"),
    ('\u{202f}', "a narrow no-break space", "a space"),
    ('\u{2003}', "an em space", "a space"),
    ('\u{3000}', "a full-width space", "a space"),
    ('\u{200b}', "a zero-width space", "nothing"),
    ('\u{feff}', "a byte-order mark", "nothing"),
    ('\u{ff1a}', "a full-width colon", "':'"),
    ('\u{2013}', "an en dash", "'-'"),
    ('\u{2014}', "an em dash", "'-'"),
];

/// The cause of a syntax error, with its 1-based line in the document.
#[derive(Debug)]
pub(super) struct Cause {
    pub(super) line: u64,
    pub(super) found: String,
    pub(super) expected: &'static str,
    pub(super) hint: &'static str,
}

/// Returns the likely cause of a syntax error reported at `line`: the nearest one at or above it, since the
/// parser may report an error some lines late.
pub(super) fn find_cause(text: &str, line: u64) -> Option<Cause> {
    let lines = (1..=line).zip(text.lines()).filter(|(_, line)| !line.trim_start().starts_with('#'));
    lines
        .filter_map(|(number, text)| {
            lookalike(number, text)
                .or_else(|| unrendered_template(number, text))
                .or_else(|| markdown_fence(number, text))
                .or_else(|| bare_schedule(number, text))
        })
        .last()
}

/// Finds a lookalike character in the structural part of a line: indentation, key, and the space after the
/// colon.
pub(super) fn lookalike(line: u64, text: &str) -> Option<Cause> {
    let structure = text.split_once(": ").map_or(text, |(before, _)| before);
    let find_lookalike = |c: char| LOOKALIKES.iter().find(|(lookalike, ..)| *lookalike == c);
    let (character, name, expected) = structure.chars().find_map(find_lookalike)?;
    let found = format!("{name} (U+{:04X})", u32::from(*character));
    Some(Cause { line, found, expected, hint: "it comes with text copied from web pages; retype it" })
}

fn unrendered_template(line: u64, text: &str) -> Option<Cause> {
    let (before, after) = text.split_once("{{")?;
    // Braces after a quote may be part of a string, and do not count.
    (after.contains("}}") && !before.contains(['"', '\''])).then(|| Cause {
        line,
        found: "a template that was not rendered ({{ … }})".to_owned(),
        expected: "YAML",
        hint: "render it first, such as: helm template CHART | codeco apply -f -",
    })
}

fn markdown_fence(line: u64, text: &str) -> Option<Cause> {
    let found = "a code fence of Markdown (```)".to_owned();
    text.starts_with("```").then_some(Cause { line, found, expected: "YAML", hint: "remove these lines" })
}

fn bare_schedule(line: u64, text: &str) -> Option<Cause> {
    let value = text.split_once("schedule:")?.1.trim_start();
    // A star before a name is an alias.
    let is_star = value.strip_prefix('*').is_some_and(|rest| !rest.starts_with(char::is_alphanumeric));
    (is_star || value.starts_with('@')).then(|| Cause {
        line,
        found: format!("a schedule that begins with {value:.1}"),
        expected: "it in quotes",
        hint: "YAML reserves that character, so write \"@daily\" or \"*/5 * * * *\"",
    })
}

fn joined_files(line: u64, found: String) -> Cause {
    Cause {
        line,
        found,
        expected: "a line --- between two documents",
        hint: "files that are joined need that line, and a line end before it",
    }
}

/// Finds a second document in a text that is faulty as one, by a repeated key that each document has once.
pub(super) fn second_document(text: &str) -> Option<Cause> {
    let repeated = |key: &str| {
        let has_key = |line: &str| line.strip_prefix(key).is_some_and(|rest| rest.starts_with(':'));
        let (line, _) = (1..).zip(text.lines()).filter(|(_, line)| has_key(line)).nth(1)?;
        Some(joined_files(line, format!("{key} a second time")))
    };
    ["apiVersion", "kind"].into_iter().filter_map(repeated).min_by_key(|cause| cause.line)
}

/// Finds a document of one line that follows a file without a last line end. It is valid YAML there, as the rest of
/// a comment or of a text.
pub(super) fn swallowed_document(text: &str) -> Option<Cause> {
    let has_attached_document = |line: &str| {
        let parts = ["{\"apiVersion\":", "{apiVersion:"].into_iter().find_map(|start| line.split_once(start));
        parts.is_some_and(|(before, rest)| {
            let is_attached =
                before.ends_with(|c: char| c.is_alphanumeric() || matches!(c, '.' | ')' | '\u{feff}'));
            is_attached && rest.contains("kind") && rest.trim_end().ends_with('}')
        })
    };
    let (line, _) = (1..).zip(text.lines()).find(|(_, line)| has_attached_document(line))?;
    Some(joined_files(line, "a document that begins within a line".to_owned()))
}
