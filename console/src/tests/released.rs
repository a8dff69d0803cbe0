//! Tests that every command, option and environment variable of a released version still exists.

use std::collections::BTreeSet;

use clap::{Command, CommandFactory as _};

use crate::Cli;

/// Adds one line to `surface` for `command` and for each of its options and variables, and recurses into its
/// subcommands. The lines have the format of the released `surface.txt`.
fn collect(command: &Command, path: &str, surface: &mut BTreeSet<String>) {
    surface.insert(path.to_owned());
    for argument in command.get_arguments() {
        let aliases = argument.get_all_aliases().unwrap_or_default();
        surface.extend(argument.get_long().into_iter().chain(aliases).map(|long| format!("{path} --{long}")));
        surface.extend(argument.get_env().map(|name| format!("env {}", name.display())));
    }
    for subcommand in command.get_subcommands() {
        for name in std::iter::once(subcommand.get_name()).chain(subcommand.get_all_aliases()) {
            collect(subcommand, &format!("{path} {name}"), surface);
        }
    }
}

#[test]
fn commands_options_and_variables_of_every_release_still_exist() {
    let mut command = Cli::command();
    // Building copies the global options, `--help` among them, into the subcommands.
    command.build();
    let mut today = BTreeSet::new();
    collect(&command, "codeco", &mut today);
    let releases = [
        include_str!("../../../tests/released/9b392f5/surface.txt"),
        include_str!("../../../tests/released/35b26b3/surface.txt"),
        include_str!("../../../tests/released/9a2661a/surface.txt"),
    ];
    let missing: Vec<&str> =
        releases.into_iter().flat_map(str::lines).filter(|line| !today.contains(*line)).collect();
    assert_eq!(missing, [""; 0]);
}
