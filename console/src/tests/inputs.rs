//! Tests of the forms in which users give times and files, and of output that other tools read.

use clap::{Arg, Command, CommandFactory as _};
use codeco_hub::process::HubOptions;
use codeco_node_agent::agent::AgentOptions;
use codeco_protocol::api::{API_VERSION, DOCUMENT_BYTES_MAX, RULES_BYTES_MAX};
use serde_json::{Value, json};

use super::fixture::Fixture;
use crate::Cli;
use crate::failure::ExitClass;

/// The ends of options' names, and two days in that unit.
const UNITS: [(&str, u64); 5] =
    [("-ms", 172_800_000), ("-seconds", 172_800), ("-minutes", 2_880), ("-hours", 48), ("-days", 2)];
/// Words by which the name or the help of a number tells that it is a time.
const TIME_WORDS: [&str; 10] = [
    "milliseconds",
    "seconds",
    "minutes",
    "hours",
    "days",
    "time",
    "timeout",
    "duration",
    "interval",
    "lifetime",
];
/// A signed offset for tests of the clock, which is no span.
const NO_SPAN: &str = "wall-clock-off-by";

/// Returns the number that an option makes of `text`.
fn number_of(argument: &Arg, text: &str) -> Option<u64> {
    let alone = Command::new("test").arg(Arg::new("value").value_parser(argument.get_value_parser().clone()));
    let matches = alone.try_get_matches_from(["test", text]).ok()?;
    let narrow = || matches.try_get_one::<u32>("value").ok().flatten().copied().map(u64::from);
    matches.try_get_one::<u64>("value").ok().flatten().copied().or_else(narrow)
}

fn takes_a_time(argument: &Arg) -> bool {
    let Some(name) = argument.get_long().filter(|name| *name != NO_SPAN) else { return false };
    let help = argument.get_help().map_or_default(ToString::to_string);
    let text = format!("{name} {help}").to_lowercase();
    let mentions_time = text.split(|c: char| !c.is_alphabetic()).any(|word| TIME_WORDS.contains(&word));
    let is_number = ["7", "7s"].iter().any(|text| number_of(argument, text).is_some());
    let mut value_names = argument.get_value_names().unwrap_or_default().iter();
    value_names.any(|name| ["TIME", "DURATION", "SECONDS"].contains(&name.as_str()))
        || UNITS.iter().any(|(end, _)| name.ends_with(end))
        || (is_number && mentions_time)
}

fn options_with_a_time(command: &Command) -> Vec<(String, Arg)> {
    let own = command.get_arguments().filter(|argument| takes_a_time(argument));
    let own = own.map(|argument| (command.get_name().to_owned(), argument.clone()));
    own.chain(command.get_subcommands().flat_map(options_with_a_time)).collect()
}

/// Returns the value that a key has after a daemon has read it from its file.
fn from_file(daemon: &str, key: &str, value: &str) -> Value {
    let text = format!("{key} = {value}");
    let options = match daemon {
        "hub" => json!(toml::from_str::<HubOptions>(&text).unwrap()),
        _ => json!(toml::from_str::<AgentOptions>(&text).unwrap()),
    };
    options[key].clone()
}

#[test]
fn every_option_that_takes_a_time_reads_every_unit() {
    let options = options_with_a_time(&Cli::command());
    assert!(options.len() >= 30, "{} options were found", options.len());
    for (command, argument) in &options {
        let name = argument.get_long().unwrap();
        let read = ["2d", "48h", "2880m", "2880min", "1d23h60m", "1.5d12h", "172800s", "172800000ms"]
            .map(|text| number_of(argument, text));
        assert!(read.iter().all(Option::is_some), "{command} --{name}: {read:?}");
        // This option counts back from the present.
        if name != "at" {
            assert!(read.iter().all(|number| *number == read[0]), "{command} --{name}: {read:?}");
        }
        let Some((_, two_days)) = UNITS.iter().find(|(end, _)| name.ends_with(end)) else { continue };
        assert_eq!((read[0], number_of(argument, "7")), (Some(*two_days), Some(7)), "{command} --{name}");
        if ["hub", "agent"].contains(&command.as_str()) {
            assert_eq!(["'2d'", "7"].map(|value| from_file(command, name, value)), [*two_days, 7], "{name}");
        }
    }
}

fn manifest(argument: &str) -> String {
    format!(
        "{{apiVersion: {API_VERSION}, kind: CodecoApp, metadata: {{name: a}}, spec: {{codecoapp-msspec: \
         [{{serviceName: s, podspec: {{containers: [{{name: c, image: i, args: [{argument}]}}]}}}}]}}}}"
    )
}

#[test]
fn file_of_comments_beside_a_manifest_is_named_and_alone_is_refused() {
    let fixture = Fixture::new();
    let empty = fixture.folder.path().join("off.yaml");
    std::fs::write(&empty, "--- # Source: a template\n# switched off\n").unwrap();
    let arguments = ["apply", "-f", empty.to_str().unwrap(), "-f", "-"];
    let applied = fixture.run_with(&arguments, manifest("a"));
    assert!(applied.stdout.starts_with("app/a created"), "{}", applied.stderr);
    assert!(applied.stderr.contains("off.yaml holds no document"), "{}", applied.stderr);
    assert_eq!(fixture.run_with(&arguments, "").class, ExitClass::InvalidManifest);
}

#[test]
fn application_of_the_largest_size_is_accepted_by_command_and_member_alike() {
    let fixture = Fixture::new();
    let largest = manifest(&"x".repeat(DOCUMENT_BYTES_MAX - manifest("").len()));
    let applied = fixture.run_with(&["apply", "-f", "-"], largest);
    assert_eq!(applied.class, ExitClass::Done, "{}", applied.stderr);
    let refused = fixture.run_with(&["apply", "-f", "-"], manifest(&"x".repeat(DOCUMENT_BYTES_MAX)));
    assert!(refused.stderr.contains("expected at most 256 KiB"), "{}", refused.stderr);
}

#[test]
fn rules_that_are_too_large_are_an_invalid_manifest() {
    let refused = Fixture::new().run_with(&["rules", "apply", "-f", "-"], "#".repeat(RULES_BYTES_MAX + 1));
    assert_eq!(refused.class, ExitClass::InvalidManifest, "{}", refused.stderr);
}

#[test]
fn json_has_no_raw_control_character() {
    let pod = r#"{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: c, image: i, args: ["\x9b2J\x7f"]}]}}"#;
    let output = Fixture::new().run_with(&["convert", "-f", "-", "--name", "a", "-o", "json"], pod);
    assert!(output.stdout.contains(r#""\u009b2J\u007f""#), "{}{}", output.stdout, output.stderr);
}
