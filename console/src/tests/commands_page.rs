//! Generates `docs/reference/commands.md` from the definitions of the commands.

use clap::{Arg, Command, CommandFactory as _};

use super::configuration_page::{DAEMONS, assert_page, meaning};
use crate::Cli;
use crate::help::GROUPS;

/// The page is written by hand up to this line, and generated after it.
const MARK: &str = "<!-- Generated from the commands by a test; edit their doc comments. -->\n\n";

/// Options of the root command, which are not repeated under each subcommand.
const GLOBAL_OPTIONS: [&str; 4] = ["help", "agent", "context", "contexts"];

/// Returns an argument as it is typed: `-o, --output FORMAT` or `NAME...`.
fn spelling(argument: &Arg) -> String {
    let mut value = argument.get_value_names().unwrap_or_default().join(" ");
    if argument.is_positional() {
        if argument.get_num_args().is_some_and(|count| count.max_values() > 1) {
            value += "...";
        }
        return value;
    }
    let short = argument.get_short().map(|short| format!("-{short}"));
    let long = argument.get_long().map(|long| format!("--{long}"));
    let names = short.into_iter().chain(long).collect::<Vec<_>>().join(", ");
    if argument.get_action().takes_values() { format!("{names} {value}") } else { names }
}

fn row(argument: &Arg) -> String {
    let variable = argument.get_env().map(|name| format!(" [variable: `{}`]", name.display()));
    let spelling = spelling(argument).replace('|', "\\|");
    format!("| `{spelling}` | {}{} |\n", meaning(argument).unwrap_or_default(), variable.unwrap_or_default())
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|command| !command.is_hide_set() && command.get_name() != "help")
}

/// Describes a command and then its subcommands.
fn section(command: &Command, level: usize) -> String {
    let name = command.get_bin_name().unwrap();
    let about = command.get_long_about().or(command.get_about()).unwrap().to_string();
    let mut text = format!("{} `{name}`\n\n{}.\n\n", "#".repeat(level), about.trim_end_matches('.'));
    let aliases: Vec<_> = command.get_visible_aliases().map(|alias| format!("`{alias}`")).collect();
    if !aliases.is_empty() {
        text += &format!("It is also called {}.\n\n", aliases.join(", "));
    }
    if let Some(daemon) = name.strip_prefix("codeco ").filter(|name| DAEMONS.contains(name)) {
        return text + &format!("[configuration.md](configuration.md#codeco-{daemon}) has its options.\n\n");
    }
    let is_own =
        |argument: &&Arg| !argument.is_hide_set() && !GLOBAL_OPTIONS.contains(&argument.get_id().as_str());
    let (positionals, options): (Vec<_>, Vec<_>) =
        command.get_arguments().filter(is_own).partition(|argument| argument.is_positional());
    let rows: String = positionals.into_iter().chain(options).map(row).collect();
    if !rows.is_empty() {
        let usage = command.clone().render_usage().to_string();
        let usage: Vec<_> = usage.trim_start_matches("Usage:").lines().map(str::trim).collect();
        text += &format!("```text\n{}\n```\n\n| Argument | Meaning |\n|---|---|\n{rows}\n", usage.join("\n"));
    }
    text.extend(subcommands(command).map(|subcommand| section(subcommand, level + 1)));
    text
}

#[test]
fn commands_page_lists_the_commands_of_today() {
    let mut root = Cli::command();
    // Building gives each command its full name, and each argument the names of its values.
    root.build();
    for command in subcommands(&root) {
        let groups = GROUPS.iter().filter(|(_, names)| names.contains(&command.get_name()));
        assert_eq!(groups.count(), 1, "put `{}` into one of GROUPS", command.get_name());
    }
    let mut overview = "| To | Commands |\n|---|---|\n".to_owned();
    let mut sections = String::new();
    for (title, names) in GROUPS {
        let links: Vec<_> = names.iter().map(|name| format!("[{name}](#codeco-{name})")).collect();
        overview += &format!("| {title} | {} |\n", links.join(", "));
        sections += &format!("## {title}\n\n");
        sections.extend(names.iter().map(|name| section(root.find_subcommand(name).unwrap(), 3)));
    }
    assert_page("commands.md", MARK, &format!("{overview}\n{}\n", sections.trim_end()));
}
