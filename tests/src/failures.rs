//! Checks that every table row of `docs/failures.md` names tests, and that these exist.
use std::fs;
use std::path::{Path, PathBuf};

/// Columns per table row.
const COLUMNS: usize = 4;

fn docs() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs")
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
    let lines: Vec<&str> = source.lines().map(str::trim).collect();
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

/// Returns the problems found in a page.
fn problems(page: &str) -> Vec<String> {
    let mut errors = Vec::new();
    let rows = page.lines().filter(|line| line.starts_with('|') && !line.starts_with("|---"));
    // Skip the header rows.
    for row in rows.filter(|row| !row.starts_with("| What fails |")) {
        let cells: Vec<&str> = row.trim_matches('|').split('|').map(str::trim).collect();
        if cells.len() != COLUMNS {
            errors.push(format!("{row:?} has {} columns", cells.len()));
            continue;
        }
        // The columns used: 0 names the failure, 1 says what keeps working, 3 links the tests.
        let tests: Vec<_> =
            links(cells[3]).into_iter().filter(|(_, target)| target.ends_with(".rs")).collect();
        if tests.is_empty() {
            errors.push(format!("{:?} names no test", cells[0]));
        }
        // The second column must say whether the system keeps working.
        if !["✅", "🟨", "❌", "as above"].iter().any(|mark| cells[1].contains(mark)) {
            errors.push(format!("{:?} does not say what goes on", cells[0]));
        }
        for (name, target) in tests {
            match fs::read_to_string(docs().join(target)) {
                Ok(source) if has_test(&source, name) => {}
                Ok(_) => errors.push(format!("{:?}: {target} has no test {name}", cells[0])),
                Err(error) => errors.push(format!("{:?}: {target}: {error}", cells[0])),
            }
        }
    }
    // All other links must point to existing files. `layout.rs` checks their sections.
    for (_, target) in links(page).into_iter().filter(|(_, target)| !target.ends_with(".rs")) {
        let file = target.split_once('#').map_or(target, |(file, _)| file);
        if !docs().join(file).exists() {
            errors.push(format!("{target} does not exist"));
        }
    }
    errors
}

#[test]
fn failures_each_name_tests_that_exist() {
    let page = fs::read_to_string(docs().join("failures.md")).unwrap();
    let rows = page.lines().filter(|line| line.starts_with("| ")).count();
    assert!(rows > 30, "{rows} lines");
    assert_eq!(problems(&page), Vec::<String>::new());
}

#[test]
fn failures_page_check_finds_bad_rows_and_links() {
    let good = "| x | ✅ y | – | [failures_each_name_tests_that_exist](../tests/src/failures.rs) |";
    assert_eq!(problems(good), Vec::<String>::new());
    for (bad_row, expected) in [
        ("| x | ✅ y | – | – |", "names no test"),
        ("| x | y | – | [failures_each_name_tests_that_exist](../tests/src/failures.rs) |", "what goes on"),
        ("| x | ✅ y | – | [failures_each](../tests/src/failures.rs) |", "has no test failures_each"),
        ("| x | ✅ y | – | [has_test](../tests/src/failures.rs) |", "has no test has_test"),
        ("| x | ✅ y | – | [a](../tests/stories/gone.rs) |", "No such file"),
        ("| x | ✅ y | – |", "columns"),
        ("[a](gone.md)", "does not exist"),
    ] {
        let reported = problems(bad_row).join("; ");
        assert!(reported.contains(expected), "{bad_row}: {reported}");
    }
}
