//! Checks the manual's links, YAML examples and length.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use codeco_protocol::api::{API_VERSION, CodecoApp, Documents, FleetRules, ManifestError, load_objects};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Service;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::layout::{all_files, files, root};

/// The top-level pages and those under `docs/`.
fn manual() -> Vec<PathBuf> {
    let mut pages = files(&root(), "md");
    pages.retain(|page| page.starts_with(root().join("docs")) || page.parent() == Some(root().as_path()));
    pages
}

/// The anchor that GitHub makes of a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}

/// Returns `true` if the target of a Markdown link on `page` exists, with its section if it names one.
fn link_resolves(page: &Path, link: &str) -> bool {
    let (file, section) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.parent().unwrap().join(file) };
    let has_section = |text: String| {
        let mut headings =
            text.split("```").step_by(2).flat_map(str::lines).filter(|line| line.starts_with('#'));
        headings.any(|heading| anchor(heading.trim_start_matches('#')) == section)
    };
    if section.is_empty() { target.exists() } else { fs::read_to_string(target).is_ok_and(has_section) }
}

/// Returns `true` if text in backticks is the path of a source file or folder, from the repository's root.
fn is_source_path(text: &str) -> bool {
    let Some((first, _)) = text.split_once('/') else { return false };
    let in_a_crate = ["cores", "platform"].contains(&first)
        || (!first.is_empty() && root().join(first).join("Cargo.toml").exists());
    in_a_crate && (text.ends_with(".rs") || text.ends_with('/')) && !text.contains([' ', '{', '*'])
}

#[test]
fn links_and_source_paths_in_the_docs_exist() {
    let mut broken = Vec::new();
    for page in files(&root(), "md") {
        let text = fs::read_to_string(&page).unwrap();
        let links = text.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
        let dead_links = links.filter(|link| !link.contains("://") && !link_resolves(&page, link));
        let dead_paths = text.split('`').filter(|text| is_source_path(text) && !root().join(text).exists());
        broken.extend(dead_links.chain(dead_paths).map(|target| format!("{}: {target}", page.display())));
    }
    assert_eq!(broken, [""; 0]);
}

/// Returns the paths of our pages in `text`. Another project's page starts with its URL or repository name.
fn mentioned_pages(text: &str) -> Vec<&str> {
    text.lines()
        .filter(|line| line.contains("docs/"))
        .flat_map(|line| line.split(|c: char| !c.is_alphanumeric() && !"/.-_#".contains(c)))
        .map(|word| word.trim_matches(['.', '/']))
        .filter(|word| word.starts_with("docs/") && word.contains(".md"))
        .collect()
}

#[test]
fn pages_mentioned_in_code_charts_and_alerts_exist() {
    let sample = "See ../docs/README.md#start. Not https://example.org/docs/other.md.";
    assert_eq!(mentioned_pages(sample), ["docs/README.md#start"]);
    let mut broken = Vec::new();
    for file in
        [root(), root().join(".ci"), root().join(".cargo")].iter().flat_map(|folder| all_files(folder))
    {
        if file.starts_with(root().join("tests/released")) {
            continue;
        }
        let content = fs::read(&file).unwrap();
        let Ok(text) = String::from_utf8(content) else { continue };
        for page in mentioned_pages(&text) {
            if !link_resolves(&root().join("README.md"), page) {
                broken.push(format!("{}: {page}", file.display()));
            }
        }
    }
    assert_eq!(broken, [""; 0]);
}

/// The content of a `yaml` block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Example {
    Manifest,
    AppFragment,
    Rules,
    RulesFragment,
    Kubernetes,
    /// A file for another tool, named by the block's `title`. Only its syntax is checked.
    OtherFile,
}

impl Example {
    fn of(attributes: &str, yaml: &str) -> Self {
        if attributes.contains("title=\"rules.yaml\"") {
            Self::RulesFragment
        } else if attributes.contains("title=") {
            Self::OtherFile
        } else if yaml.starts_with("spec:") {
            Self::AppFragment
        } else if yaml.contains("kind: FleetRules") {
            Self::Rules
        } else if yaml.contains(API_VERSION) {
            Self::Manifest
        } else {
            Self::Kubernetes
        }
    }

    fn check(self, yaml: &str) -> Result<(), String> {
        let parse = || serde_yaml_ng::from_str::<Value>(yaml).map_err(|error| error.to_string());
        match self {
            Self::Manifest => check_manifest(yaml),
            Self::AppFragment => check_fragment(parse()?),
            Self::Rules => FleetRules::parse(yaml).map(drop),
            Self::RulesFragment => {
                Self::Rules.check(&format!("apiVersion: {API_VERSION}\nkind: FleetRules\n{yaml}"))
            }
            Self::Kubernetes => {
                let objects = load_objects("example.yaml", yaml).map_err(|errors| messages(&errors))?;
                objects.iter().try_for_each(check_kubernetes_object)
            }
            Self::OtherFile => parse().map(drop),
        }
    }
}

fn messages(errors: &[ManifestError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

/// Warnings count as errors, because an unknown field in a pod spec causes only a warning.
fn check_manifest(text: &str) -> Result<(), String> {
    let loaded = Documents::load("example.yaml", text).and_then(Documents::into_submission);
    let submission = loaded.map_err(|errors| messages(&errors))?;
    let mut warnings = submission.warnings;
    warnings.extend(submission.apps.iter().flat_map(CodecoApp::warnings));
    if warnings.is_empty() { Ok(()) } else { Err(warnings.join("; ")) }
}

/// Completes an application that has only a `spec` with the services that it refers to, and checks it.
fn check_fragment(mut app: Value) -> Result<(), String> {
    app["apiVersion"] = json!(API_VERSION);
    app["kind"] = json!("CodecoApp");
    app["metadata"] = json!({"name": "example"});
    if app["spec"].get("codecoapp-msspec").is_none() {
        let names: Vec<String> = match app["spec"]["placement"]["services"].as_object() {
            Some(services) => services.keys().cloned().collect(),
            None => vec!["web".to_owned()],
        };
        let pod = json!({"containers": [{"name": "main", "image": "example"}]});
        let services = names.iter().map(|name| json!({"serviceName": name, "podspec": pod}));
        app["spec"]["codecoapp-msspec"] = Value::Array(services.collect());
    }
    check_manifest(&app.to_string())
}

fn check_kubernetes_object(object: &Value) -> Result<(), String> {
    match object["kind"].as_str() {
        Some("Service") => check_fields::<Service>(object),
        Some("Deployment") => {
            check_fields::<Deployment>(object)?;
            let service = json!({"serviceName": "web", "podspec": object["spec"]["template"]["spec"]});
            check_fragment(json!({"spec": {"codecoapp-msspec": [service]}}))
        }
        kind => Err(format!("this test cannot check the kind {kind:?} yet")),
    }
}

/// The Kubernetes types ignore unknown fields, so those are missing after a round trip.
fn check_fields<T: DeserializeOwned + Serialize>(object: &Value) -> Result<(), String> {
    let typed: T = serde_json::from_value(object.clone()).map_err(|error| error.to_string())?;
    let known = serde_json::to_value(typed).unwrap();
    if known == *object { Ok(()) } else { Err(format!("Kubernetes reads only {known}")) }
}

#[test]
fn yaml_examples_are_valid_and_would_fail_with_an_unknown_field() {
    let mut checked = BTreeSet::new();
    for page in manual() {
        let text = fs::read_to_string(&page).unwrap();
        for block in text.split("```").filter_map(|block| block.strip_prefix("yaml")) {
            let (attributes, yaml) = block.split_once('\n').unwrap();
            let example = Example::of(attributes, yaml);
            assert_eq!(example.check(yaml), Ok(()), "{}:\n{yaml}", page.display());
            checked.insert(example);

            let broken = match example {
                Example::OtherFile => continue,
                Example::Rules | Example::RulesFragment => format!("{yaml}surprise: 1\n"),
                _ => format!("\n{yaml}").replace("\nspec:\n", "\nspec:\n  surprise: 1\n"),
            };
            assert!(example.check(&broken).is_err(), "{}:\n{broken}", page.display());
        }
    }
    assert_eq!(checked.len(), 6, "the manual has each kind of example, but found only {checked:?}");
}

/// Counts the words before the generated part of a page.
fn written_words(page: &Path) -> usize {
    let text = fs::read_to_string(page).unwrap();
    text.split("\n<!-- Generated ").next().unwrap().split_whitespace().count()
}

#[test]
fn manual_stays_within_its_budgets() {
    let total: usize = manual().iter().map(|page| written_words(page)).sum();
    assert!(total <= 45_000, "the manual has {total} written words");
    for (page, words_max) in [("README.md", 800), ("ARCHITECTURE.md", 4_000), ("CHANGELOG.md", 1_200)] {
        let words = written_words(&root().join(page));
        assert!(words <= words_max, "{page} has {words} words");
    }
    let glossary = fs::read_to_string(root().join("docs/start/glossary.md")).unwrap();
    // The first two rows are the table's header.
    let terms = glossary.lines().filter(|line| line.starts_with('|')).skip(2).count();
    assert!((1..=25).contains(&terms), "the glossary has {terms} terms");
}
