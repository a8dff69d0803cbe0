//! The help of the `codeco` command itself. clap lists subcommands without groups, and there are sixty.

use clap::Command;

/// The groups of commands, the everyday ones first. Every command is in one.
pub(crate) const GROUPS: &[(&str, &[&str])] = &[
    ("Everyday commands", &["apply", "status", "get", "describe", "logs", "explain", "exec", "delete"]),
    (
        "Change applications",
        &[
            "diff",
            "plan",
            "edit",
            "scale",
            "rollout",
            "wait",
            "restart",
            "run",
            "history",
            "rollback",
            "repin",
            "convert",
            "take-over",
        ],
    ),
    (
        "Inspect and troubleshoot",
        &["console", "top", "doctor", "port-forward", "graph", "recommend", "measure", "report", "version"],
    ),
    (
        "Maintain nodes and clusters",
        &["cordon", "uncordon", "drain", "rebalance", "node", "cluster", "brake", "electorate", "models"],
    ),
    (
        "Control access",
        &["context", "login", "token", "rules", "privacy", "audit", "certs", "cert", "ca", "site"],
    ),
    (
        "Install and run",
        &[
            "setup",
            "install",
            "join",
            "uninstall",
            "backup",
            "restore",
            "hub",
            "agent",
            "scheduler",
            "completion",
            "manual",
        ],
    ),
    ("Try and test", &["dev", "fault", "simulate"]),
];

const EXAMPLES: &str = "\
Examples:
  codeco dev                          Run a fleet on this machine
  codeco apply -f shop.yaml --wait    Deploy an application, and wait until it is ready
  codeco status                       Show what needs attention, and the next step
  codeco get pods -A                  List the replicas of all namespaces
  codeco logs shop/web-0 -f           Follow the log of a replica
  codeco rollout undo app/shop        Go back to the previous version

`codeco COMMAND --help` describes a command. Most commands of kubectl work too.";

/// Renders the help of the root command, with its subcommands in groups.
pub(crate) fn overview(root: &Command) -> String {
    let width = GROUPS.iter().flat_map(|(_, names)| *names).map(|name| name.len()).max().unwrap_or(0);
    let mut groups = String::new();
    for (title, names) in GROUPS {
        groups += &format!("{title}:\n");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let about = command.get_about().map_or_default(ToString::to_string);
            let summary = about.split(". ").next().unwrap_or_default();
            groups += &format!("  {:width$}  {summary}\n", command.get_name());
        }
        groups.push('\n');
    }
    let about = root.get_long_about().map_or_default(ToString::to_string);
    let render = |template: &'static str| root.clone().help_template(template).render_help().to_string();
    format!(
        "{about}\n\n{}\n{groups}Options:\n{}\n{EXAMPLES}\n",
        render("{usage-heading} {usage}"),
        render("{options}")
    )
}
