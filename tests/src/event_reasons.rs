//! Compares `tests/event-reasons.tsv` with the source code, and generates `docs/reference/events.md` from it.
//! Each line of that catalog is either `# TITLE` or a reason, its type and its meaning.

use std::collections::BTreeMap;
use std::fs;

use codeco_protocol::image_pulls::ImageFailure;

use crate::layout::{files, root};

const CATALOG: &str = include_str!("../event-reasons.tsv");
/// The page is written by hand up to this line, and generated after it.
const MARK: &str = "<!-- Generated from tests/event-reasons.tsv by a test. -->\n";
/// Folders whose code records no events for users.
const SKIPPED_FOLDERS: [&str; 5] = ["tests", "bench", "fuzz", "simulations", "console"];

/// The code that precedes the reason of a recorded event, without whitespace, and the type that it implies.
/// The scan misses a reason that is first stored in a constant or variable.
const RECORDING_CODE: [(&str, &str); 12] = [
    ("Normal,", "Normal"),
    ("Normal,reason:", "Normal"),
    ("is_warning:false,reason:", "Normal"),
    ("Warning,", "Warning"),
    ("Warning,reason:", "Warning"),
    ("is_warning:true,reason:", "Warning"),
    ("warn_once(member,", "Warning"),
    ("warn_once(&self.member,", "Warning"),
    ("Finding::announced(", "Warning"),
    ("about,version,", "Warning"),
    ("kind,", "Normal or Warning"),
    ("kind,reason:", "Normal or Warning"),
];

fn columns(line: &str) -> [&str; 3] {
    let columns: Vec<&str> = line.split('\t').collect();
    columns.try_into().expect("a reason, a type and a meaning")
}

/// Returns the product's source code without tests and whitespace.
fn product_code() -> String {
    let mut code = String::new();
    for file in files(&root(), "rs") {
        let path = file.strip_prefix(root()).unwrap().to_str().unwrap();
        if path.ends_with("tests.rs") || path.split('/').any(|folder| SKIPPED_FOLDERS.contains(&folder)) {
            continue;
        }
        let source = fs::read_to_string(&file).unwrap();
        code.extend(source.split("#[cfg(test)]\nmod tests {").next().unwrap().split_whitespace());
    }
    code
}

#[test]
fn catalog_lists_the_reasons_that_the_code_records() {
    let code = product_code();
    let pieces: Vec<&str> = code.split('"').collect();
    let mut listed: BTreeMap<&str, &str> = BTreeMap::new();
    for [reason, event_type, _] in CATALOG.lines().filter(|line| !line.starts_with('#')).map(columns) {
        assert!(pieces.contains(&reason), "{reason} is listed, but is not in the code");
        assert!(listed.insert(reason, event_type).is_none(), "{reason} is listed twice");
    }

    let mut recorded = Vec::from(ImageFailure::ALL.map(|failure| (failure.name(), "Warning")));
    for (prefix, event_type) in RECORDING_CODE {
        let count_before = recorded.len();
        for pair in pieces.windows(2) {
            if pair[0].ends_with(prefix) && pair[1].starts_with(char::is_uppercase) {
                recorded.push((pair[1], event_type));
            }
        }
        assert!(recorded.len() > count_before, "no event is recorded with `{prefix}` any more");
    }
    for (reason, event_type) in recorded {
        let is_listed = listed.get(reason).is_some_and(|types| types.contains(event_type));
        assert!(is_listed, "list {reason} as {event_type} in tests/event-reasons.tsv");
    }
}

#[test]
fn events_page_matches_the_catalog() {
    let path = root().join("docs/reference/events.md");
    let written = fs::read_to_string(&path).unwrap();
    let mut expected = format!("{}{MARK}", written.split_once(MARK).unwrap().0);
    for line in CATALOG.lines() {
        if let Some(title) = line.strip_prefix("# ") {
            expected += &format!("\n## {title}\n\n|Reason|Type|Meaning|\n|---|---|---|\n");
        } else {
            let [reason, event_type, meaning] = columns(line);
            expected += &format!("|`{reason}`|{event_type}|{meaning}|\n");
        }
    }
    if std::env::var_os("CODECO_WRITE_DOCS").is_some() {
        fs::write(&path, &expected).unwrap();
    }
    let renew = "CODECO_WRITE_DOCS=1 cargo test --lib _page_";
    assert!(fs::read_to_string(&path).unwrap() == expected, "regenerate the page: {renew}");
}
