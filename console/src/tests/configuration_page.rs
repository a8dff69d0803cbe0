//! Generates the option tables of `docs/reference/configuration.md` from the definitions of the options.

use clap::{Arg, Command, CommandFactory as _};

use crate::Cli;

/// The page is written by hand up to this line, and generated after it.
const MARK: &str = "<!-- Generated from the options by a test; edit their doc comments. -->\n\n";
/// The commands whose options this page has.
pub(super) const DAEMONS: [&str; 3] = ["hub", "agent", "scheduler"];
/// Options that the configuration file cannot set.
const NOT_IN_FILE: [&str; 6] = ["config", "print_config", "print_access", "stop_work", "log", "log_format"];

/// Returns the help of an argument with its values and defaults, for a cell of a table.
pub(super) fn meaning(argument: &Arg) -> Option<String> {
    let help = argument.get_long_help().or(argument.get_help())?.to_string();
    let mut help = help.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|");
    if argument.get_action().takes_values() {
        let values: Vec<String> =
            argument.get_possible_values().iter().map(|value| format!("`{}`", value.get_name())).collect();
        if !values.is_empty() {
            help += &format!(" [values: {}]", values.join(", "));
        }
        let defaults: Vec<_> = argument.get_default_values().iter().map(|v| v.to_string_lossy()).collect();
        if !defaults.is_empty() {
            help += &format!(" [default: {}]", defaults.join(", "));
        }
    }
    Some(help)
}

/// Formats the table row of one option. `has_file` is true if its command reads a configuration file.
fn row(argument: &Arg, has_file: bool) -> Option<String> {
    let long = argument.get_long()?;
    let id = argument.get_id().as_str();
    let key = (has_file && !NOT_IN_FILE.contains(&id)).then(|| format!("`{}`", id.replace('_', "-")));
    let variable = argument.get_env().map(|name| format!("`{}`", name.display()));
    let help = meaning(argument)?;
    Some(format!(
        "| `--{long}` | {} | {} | {help} |\n",
        variable.unwrap_or_default(),
        key.unwrap_or_default()
    ))
}

fn table(command: &Command) -> String {
    let has_file = command.get_arguments().any(|argument| argument.get_id() == "config");
    let shown = command.get_arguments().filter(|argument| !argument.is_hide_set());
    let rows: String = shown.filter_map(|argument| row(argument, has_file)).collect();
    format!("| Option | Variable | Key in the file | Meaning |\n|---|---|---|---|\n{rows}")
}

#[test]
fn configuration_page_lists_the_options_of_today() {
    let root = Cli::command();
    let mut tables = String::new();
    for name in DAEMONS {
        tables += &format!("## `codeco {name}`\n\n{}\n", table(root.find_subcommand(name).unwrap()));
    }
    tables += &format!("## Global options\n\n{}", table(&root));
    assert_page("configuration.md", MARK, &tables);
}

/// Asserts that a reference page has `generated` after `mark`. Writes it first if `CODECO_WRITE_DOCS` is set.
pub(super) fn assert_page(name: &str, mark: &str, generated: &str) {
    let path = &format!("{}/../docs/reference/{name}", env!("CARGO_MANIFEST_DIR"));
    let written = std::fs::read_to_string(path).unwrap();
    let page = format!("{}{mark}{generated}", written.split_once(mark).unwrap().0);
    if std::env::var_os("CODECO_WRITE_DOCS").is_some() {
        std::fs::write(path, &page).unwrap();
    }
    let renew = "CODECO_WRITE_DOCS=1 cargo test --lib _page_";
    assert_eq!(std::fs::read_to_string(path).unwrap(), page, "write it anew: {renew}");
}
