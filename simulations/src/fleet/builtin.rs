//! The built-in scenarios and the files they refer to.

use std::io;
use std::path::Path;

use codeco_protocol::{text, user_path};

use super::scenario::{Scenario, ScenarioError};

macro_rules! scenarios {
    ($($name:literal,)*) => {
        /// Name and text of each built-in scenario.
        const ALL: &[(&str, &str)] =
            &[$(($name, include_str!(concat!("../../scenarios/", $name, ".toml"))),)*];
    };
}

scenarios! {
    "calm",
    "chaos",
    "churn",
    "empty-hub",
    "failure-60",
    "failure-10",
    "heal-100",
    "heal-10000",
    "manifests",
    "thousand-sites",
    "infrastructure-monitoring",
    "vehicular-digital-twin",
    "media-streaming",
    "decentralised-grids",
    "agv-control",
    "smart-buildings",
}

macro_rules! files {
    ($($path:literal,)*) => {
        /// Path and text of each built-in file that scenarios can refer to.
        const FILES: &[(&str, &str)] = &[$(($path, include_str!(concat!("../../../", $path))),)*];
    };
}

files! {
    "deploy/examples/agv-control.yaml",
    "deploy/examples/decentralised-grids.yaml",
    "deploy/examples/infrastructure-monitoring.yaml",
    "deploy/examples/media-streaming-process.yaml",
    "deploy/examples/media-streaming.yaml",
    "deploy/examples/smart-buildings.yaml",
    "deploy/examples/vehicular-digital-twin.yaml",
    "simulations/scenarios/alpine.graphml",
}

/// Maximum size of a scenario, manifest or topology file.
const FILE_BYTES_MAX: usize = 64 << 20;

/// Reads a file that a scenario refers to, from the scenario's folder or else from the built-in files.
pub(super) fn read_referenced_file(folder: Option<&Path>, file: &str) -> Result<String, String> {
    // Only a missing file falls back to the built-in ones; any other error is reported. `local_read` is
    // `None` without a folder, and otherwise holds the "not found" error.
    let local_read = match folder.map(|folder| read(&folder.join(user_path::expand(Path::new(file))))) {
        Some(Ok(text)) => return Ok(text),
        Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => {
            return Err(format!("{file}: {error}"));
        }
        not_found => not_found,
    };
    let file_name = |path: &'static str| path.rsplit('/').next().unwrap_or(path);
    if let Some((_, text)) = FILES.iter().find(|(path, _)| file_name(path) == file) {
        return Ok((*text).to_owned());
    }
    let why = local_read.and_then(Result::err).map_or_default(|error| format!(" ({error})"));
    let builtin_names: Vec<&str> = FILES.iter().map(|(path, _)| file_name(path)).collect();
    Err(format!(
        "found no file {file} beside the scenario{why}: expected one there, or one of those that come with the program: {}",
        builtin_names.join(", ")
    ))
}

/// Reads a scenario or a file that it refers to. XML files may declare Latin-1 encoding (XML 1.0, 4.3.3).
pub(super) fn read(path: &Path) -> io::Result<String> {
    text::read_file(path, FILE_BYTES_MAX).or_else(|error| {
        // If the file is not UTF-8, decode it as Latin-1, but accept that only if its XML header says so.
        let bytes =
            if error.kind() == io::ErrorKind::InvalidData { std::fs::read(path)? } else { Vec::new() };
        let latin: String = bytes.into_iter().map(char::from).collect();
        let declares_latin1 =
            latin.split_once("?>").is_some_and(|(head, _)| head.to_uppercase().contains("ISO-8859-1"));
        if declares_latin1 { Ok(latin) } else { Err(error) }
    })
}

/// Returns the name and description of each built-in scenario.
pub fn builtin() -> impl Iterator<Item = (&'static str, String)> {
    ALL.iter().map(|(name, text)| (*name, Scenario::parse(name, text).map_or_default(|s| s.about)))
}

/// Returns the built-in scenario with this name, if there is one.
#[must_use]
pub fn builtin_by_name(name: &str) -> Option<Result<Scenario, ScenarioError>> {
    let (name, text) = ALL.iter().find(|(candidate, _)| *candidate == name)?;
    Some(Scenario::parse(name, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn builtin_scenarios_parse_and_have_a_description() {
        for (name, text) in ALL {
            let scenario = Scenario::parse(name, text).unwrap_or_else(|error| panic!("{error}"));
            assert!(!scenario.about.is_empty(), "{name}");
        }
    }

    #[test]
    fn scenario_with_a_wrong_field_is_refused_with_its_line_and_name() {
        let error = Scenario::parse("x", "[fleet]\nclusters = 2\nnode = 3\n").unwrap_err().to_string();
        assert!(error.contains("line 3") && error.contains("`node`") && error.contains("`nodes`"), "{error}");
        let error = Scenario::parse("x", "[fleet]\nclusters = 0\n").unwrap_err().to_string();
        assert!(error.contains("at least one node"), "{error}");
        let error = Scenario::parse("x", "[ends]\nhappens = [\"move\"]\n").unwrap_err().to_string();
        assert!(error.contains("ends.happens: move") && error.contains("moves"), "{error}");
    }

    #[test]
    fn scenario_with_an_invalid_value_is_refused_with_the_valid_ones() {
        let app = "[[apps]]\nmanifest = \"smart-buildings.yaml\"\n";
        let kpi = "[[kpis]]\nabout = \"k\"\nat_most = 1.0\nmeasure = ";
        // Each case is a scenario's text and a part of the expected error.
        for (text, expected) in [
            ("[[apps]]\nmanifest = \"x.yaml\"\n".to_owned(), "found no file x.yaml beside the scenario"),
            (format!("{kpi}\"power\""), "app: found 1, expected the number of one of 0 apps"),
            (
                format!("{app}{kpi}{{ interruption = {{ service = \"s\" }} }}"),
                "expected one of automation, dashboard",
            ),
            (format!("{app}{kpi}{{ following = {{ percent = 50.0 }} }}"), "expected apps.route"),
            (
                format!("{app}{kpi}{{ delay = {{ channel = \"reports\", percent = 101.0 }} }}"),
                "expected 0 to 100",
            ),
            ("[[clusters]]\ntown = \"Milan\"\n".to_owned(), "expected network.topology"),
            (
                "[network]\ntopology = \"alpine.graphml\"\n[[clusters]]\ntown = \"Rome\"\n".to_owned(),
                "found Rome, expected one of Geneva",
            ),
            (
                "[[clusters]]\nlink = \"fast\"\n".to_owned(),
                "clusters.link: found \"fast\", expected bits per second",
            ),
            ("[[clusters]]\nsecurity = \"Best\"\n".to_owned(), "expected one of None, Low"),
        ] {
            let error = Scenario::parse("x", &text).unwrap_err().to_string();
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }
}
