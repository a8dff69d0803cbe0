//! Checks that `tests/failures.tsv` names tests for every failure in `docs/operations/failures.md`, and
//! that these exist.
use std::fs;
use std::path::{Path, PathBuf};

/// The folder of the page, from the repository's root.
const FOLDER: &str = "docs/operations";
/// Every table row below this heading is a failure.
const HEADING: &str = "## Failure modes";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the text and target of each Markdown link.
fn links(text: &str) -> Vec<(&str, &str)> {
    let pieces: Vec<&str> = text.split("](").collect();
    pieces
        .windows(2)
        .filter_map(|pair| {
            let (_, name) = pair[0].rsplit_once('[')?;
            let (target, _) = pair[1].split_once(')')?;
            Some((name, target))
        })
        .collect()
}

/// Returns `true` if `source` defines a test called `name`.
fn has_test(source: &str, name: &str) -> bool {
    let lines: Vec<&str> =
        source.lines().map(str::trim).filter(|line| !line.starts_with("#[ignore")).collect();
    let defines_function = |line: &str| {
        let rest = line.strip_prefix("async ").unwrap_or(line).strip_prefix("fn ");
        rest.and_then(|rest| rest.strip_prefix(name)).is_some_and(|rest| rest.starts_with('('))
    };
    // An ordinary test is a function below a test attribute.
    lines.windows(2).any(|pair| defines_function(pair[1]) && pair[0].starts_with("#[") && pair[0].contains("test"))
        // Stories are listed in the table of their module.
        || lines.concat().contains(&format!("story!({name},"))
        // Macro-generated tests are listed as `name: "target"`.
        || lines.iter().any(|line| line.strip_prefix(name).is_some_and(|rest| rest.starts_with(": \"")))
}

/// Returns the cells of each row that describes a failure.
fn rows(page: &str) -> Vec<Vec<&str>> {
    page.lines()
        .skip_while(|line| *line != HEADING)
        .filter(|line| line.starts_with('|') && !line.starts_with("|---") && !line.starts_with("|Failure|"))
        .map(|line| line.trim_matches('|').split('|').map(str::trim).collect())
        .collect()
}

/// Returns the problems found in a page and in its mapping from failures to tests.
fn problems(page: &str, mapping: &str) -> Vec<String> {
    let mut errors = Vec::new();
    let failures = rows(page);
    let mut tested = Vec::new();
    for line in mapping.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let fields: Vec<&str> = line.split('\t').collect();
        let &[failure, file, name] = fields.as_slice() else {
            errors.push(format!("{line:?} has {} fields", fields.len()));
            continue;
        };
        tested.push(failure);
        if !failures.iter().any(|cells| cells[0] == failure) {
            errors.push(format!("{failure:?} is not on the page"));
        }
        match fs::read_to_string(root().join(file)) {
            Ok(source) if has_test(&source, name) => {}
            Ok(_) => errors.push(format!("{failure:?}: {file} has no test {name}")),
            Err(error) => errors.push(format!("{failure:?}: {file}: {error}")),
        }
    }
    for cells in &failures {
        let &[failure, impact, _] = cells.as_slice() else {
            errors.push(format!("{cells:?} has {} columns", cells.len()));
            continue;
        };
        if !tested.contains(&failure) {
            errors.push(format!("{failure:?} names no test"));
        }
        if !["✅", "🟨", "❌"].contains(&impact) {
            errors.push(format!("{failure:?} does not state its impact"));
        }
    }
    // Links must point to existing files. `docs.rs` checks their sections.
    for (_, target) in links(page) {
        let file = target.split_once('#').map_or(target, |(file, _)| file);
        if !root().join(FOLDER).join(file).exists() {
            errors.push(format!("{target} does not exist"));
        }
    }
    errors
}

#[test]
fn failures_each_name_tests_that_exist() {
    let page = fs::read_to_string(root().join(FOLDER).join("failures.md")).unwrap();
    let mapping = fs::read_to_string(root().join("tests/failures.tsv")).unwrap();
    let count = rows(&page).len();
    assert!(count > 30, "{count} rows");
    assert_eq!(problems(&page, &mapping), Vec::<String>::new());
}

#[test]
fn failures_page_check_finds_bad_rows_and_links() {
    let good_row = "|x|✅|y|";
    let good_mapping = "x\ttests/src/failures.rs\tfailures_each_name_tests_that_exist";
    assert_eq!(problems(&format!("{HEADING}\n{good_row}"), good_mapping), Vec::<String>::new());
    for (row, mapping, expected) in [
        (good_row, "", "names no test"),
        (good_row, "x\ttests/src/failures.rs\tfailures_each", "has no test failures_each"),
        (good_row, "x\ttests/src/failures.rs\thas_test", "has no test has_test"),
        (good_row, "x\ttests/stories/gone.rs\ta", "No such file"),
        (good_row, "x\ttests/src/failures.rs", "fields"),
        ("|x|z|y|", good_mapping, "does not state its impact"),
        ("|x|✅|", good_mapping, "columns"),
        ("|z|✅|y|", good_mapping, "is not on the page"),
        ("[a](gone.md)", "", "does not exist"),
    ] {
        let reported = problems(&format!("{HEADING}\n{row}"), mapping).join("; ");
        assert!(reported.contains(expected), "{row} with {mapping:?}: {reported}");
    }
}
