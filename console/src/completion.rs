//! Shell completion. clap's script completes commands and options, and calls `codeco complete-name` for kinds and names.

use std::sync::mpsc;
use std::time::Duration;

use clap::Command;
use clap_complete::Shell;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{AppView, ClusterView, NAMESPACE_DEFAULT, NodeView, ReplicaView};

use crate::client::Client;
use crate::failure::Failure;
use crate::kubectl::CommandLine;
use crate::object::Kind;
use crate::render::Row;
use crate::session::Session;

/// Time for which a key press may wait for the fleet.
const DEADLINE: Duration = Duration::from_secs(2);
/// Maximum number of names that are fetched.
const NAMES_MAX: u32 = 1_000;

const BASH: &str = r#"
_codeco_with_names() {
    _codeco "$@"
    local names
    names=$(codeco complete-name -- "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
    if [[ -n $names ]]; then
        mapfile -t COMPREPLY <<<"$names"
    fi
}
complete -F _codeco_with_names -o bashdefault -o default codeco
"#;
const FISH: &str = "complete -c codeco -a '(codeco complete-name -- (commandline -opc)[2..] \"$(commandline -ct)\" 2>/dev/null)'\n";
/// The file may be autoloaded as the body of `_codeco`, so this wraps clap's function under its own name.
const ZSH: &str = r#"
_codeco() {
    local -a names
    names=(${(f)"$(codeco complete-name -- "${(@)words[2,CURRENT]}" 2>/dev/null)"})
    if (( $#names )); then
        compadd -a names
    else
        _codeco_arguments "$@"
    fi
}

_codeco_arguments() {"#;

/// Returns the completion script for a shell.
pub(crate) fn script(shell: Shell, mut root: Command) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut root, "codeco", &mut script);
    let script = String::from_utf8_lossy(&script);
    match shell {
        Shell::Bash => format!("{script}{BASH}"),
        Shell::Fish => format!("{script}{FISH}"),
        Shell::Zsh => script.replacen("\n_codeco() {", ZSH, 1),
        _ => script.into_owned(),
    }
}

/// The words that may come next.
#[derive(Debug, PartialEq, Eq)]
enum Expected {
    Kinds,
    /// Names of a kind, each after a prefix such as `app/`.
    Names(Kind, String),
}

/// Returns what the last of `words`, which may be incomplete, stands for.
fn expected(words: &[String]) -> Option<Expected> {
    let (typed, before) = words.split_last()?;
    let is_option_value =
        |position: usize| position > 0 && matches!(before[position - 1].as_str(), "-n" | "--namespace");
    if typed.starts_with('-') || is_option_value(before.len()) {
        return None;
    }
    let plain = before
        .iter()
        .enumerate()
        .filter(|(position, word)| !word.starts_with('-') && !is_option_value(*position));
    let plain: Vec<&str> = plain.map(|(_, word)| word.as_str()).collect();
    // The value of any other option, such as a file after `apply -f`, is left to the shell.
    if before.last().is_some_and(|word| word.starts_with('-')) && !matches!(plain[..], ["logs" | "exec"]) {
        return None;
    }
    let prefixed = typed
        .split_once('/')
        .and_then(|(kind, _)| Some(Expected::Names(Kind::parse(kind).ok()?, format!("{kind}/"))));
    let names = |kind, prefix: &str| Expected::Names(kind, prefix.to_owned());
    Some(match plain[..] {
        ["get" | "describe"] => prefixed.unwrap_or(Expected::Kinds),
        ["get" | "describe" | "delete" | "explain" | "edit" | "scale" | "wait", kind] => {
            names(Kind::parse(kind).ok()?, "")
        }
        ["logs" | "exec" | "port-forward"] => prefixed.unwrap_or(names(Kind::Replica, "")),
        ["cordon" | "uncordon" | "drain"] => prefixed.unwrap_or(names(Kind::Node, "")),
        [
            "delete" | "explain" | "edit" | "scale" | "wait" | "restart" | "run" | "history" | "rollback"
            | "repin",
        ]
        | ["rollout", "status" | "history" | "undo" | "restart"] => {
            prefixed.unwrap_or(names(Kind::App, "app/"))
        }
        _ => return None,
    })
}

fn names_of(client: &Client, kind: Kind, namespace: &str) -> Vec<String> {
    fn list<R: Row>(client: &Client, filter: &Filter) -> Vec<String> {
        let rows = client.list::<R>(R::PATH, filter).map_or_default(|list| list.items);
        rows.iter().filter_map(Row::full_name).collect()
    }
    let namespace = namespace.parse().ok().filter(|_| kind.is_namespaced());
    let filter = Filter { namespace, limit: Some(NAMES_MAX), ..Filter::default() };
    match kind {
        Kind::App => list::<AppView>(client, &filter),
        Kind::Replica => list::<ReplicaView>(client, &filter),
        Kind::Node => list::<NodeView>(client, &filter),
        Kind::Cluster => list::<ClusterView>(client, &filter),
        _ => Vec::new(),
    }
}

/// Prints the kinds or names that complete the last of `arguments`.
pub(crate) fn complete_name(arguments: &[String], session: &mut Session<'_>) -> Result<(), Failure> {
    let value_of = |names: &[&str]| {
        arguments.windows(2).find(|pair| names.contains(&pair[0].as_str())).map(|pair| pair[1].clone())
    };
    let line = CommandLine::new(arguments.iter().cloned());
    let mut candidates = match expected(line.words()) {
        None => Vec::new(),
        Some(Expected::Kinds) => Kind::all().map(Kind::plural).chain(["pods"]).map(str::to_owned).collect(),
        Some(Expected::Names(kind, prefix)) => {
            session.context = value_of(&["--context"]).or(session.context.take());
            let client = session.client()?.silent();
            let namespace = value_of(&["-n", "--namespace"]).unwrap_or_else(|| NAMESPACE_DEFAULT.to_owned());
            let (sender, receiver) = mpsc::channel();
            std::thread::Builder::new().spawn(move || sender.send(names_of(&client, kind, &namespace)))?;
            let names = receiver.recv_timeout(DEADLINE).unwrap_or_default();
            names.into_iter().map(|name| format!("{prefix}{name}")).collect()
        }
    };
    candidates.retain(|candidate| arguments.last().is_some_and(|typed| candidate.starts_with(typed)));
    candidates.sort();
    candidates.dedup();
    candidates.iter().try_for_each(|candidate| Ok(writeln!(session.stdout, "{candidate}")?))
}
