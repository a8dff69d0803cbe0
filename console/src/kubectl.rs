//! The command lines of kubectl that have another form here. Each is either rewritten, or refused with our equivalent.
//!
//! This applies only to a command line that the parser has refused, so it cannot change the meaning of a valid one.

use crate::failure::Failure;

/// The first words of a command line, and the words that replace them.
const REWRITES: &[(&[&str], &[&str])] = &[
    (&["events"], &["get", "events"]),
    (&["cluster-info"], &["status"]),
    (&["top", "pod"], &["get", "usage"]),
    (&["top", "pods"], &["get", "usage"]),
    (&["top", "node"], &["get", "usage", "--by=node"]),
    (&["top", "nodes"], &["get", "usage", "--by=node"]),
    (&["config", "get-contexts"], &["context", "list"]),
    (&["config", "current-context"], &["context", "show"]),
    (&["config", "use-context"], &["context", "use"]),
];

const EDIT: &str =
    "change the manifest with `codeco edit app/NAME`, or in its file and run `codeco apply -f FILE`";
const WAIT_FOR_APP: &str =
    "wait for all replicas of an application: `codeco wait app/NAME --for=condition=Ready`";
const APPLY: &str = "write a manifest, and run `codeco apply -f FILE`";

/// A command, and the command that does its work here.
const COMMANDS: &[(&[&str], &str)] = &[
    (&["create"], APPLY),
    (&["replace"], APPLY),
    (&["set"], EDIT),
    (&["patch"], EDIT),
    (&["annotate"], EDIT),
    (
        &["label"],
        "to label an app, run `codeco edit app/NAME`; to label a node, restart its agent with --label KEY=VALUE",
    ),
    (&["expose"], "add `service` to the manifest with `codeco edit app/NAME`"),
    (&["autoscale"], "add `placement.autoscale` to the manifest with `codeco edit app/NAME`"),
    (&["taint"], "keep work off a node with `codeco cordon NODE`"),
    (&["attach"], "follow the output with `codeco logs -f REPLICA`, or open a shell with `codeco exec -it`"),
    (&["debug"], "open a shell with `codeco exec -it REPLICA -- sh`"),
    (&["cp"], "use tar: `codeco exec REPLICA -- tar cf - PATH | tar xf -`"),
    (&["config"], "manage contexts with `codeco context`; select a namespace with -n"),
    (&["api-resources"], "`codeco get --help` lists the kinds"),
    (&["auth"], "`codeco token list` shows the roles of tokens"),
    (
        &["rollout", "pause"],
        "a running rollout can only be reverted, with `codeco rollout undo`; to update in stages, set `placement.rollout.waves` in the manifest beforehand",
    ),
    (&["rollout", "resume"], "a stopped rollout continues after a fix, or after `codeco rollout restart`"),
];

/// A command, one of its options, and the equivalent.
const OPTIONS: &[(&str, &str, &str)] = &[
    ("get", "--field-selector", "use `codeco get KIND --state STATE`, --node, or --where EXPR"),
    ("get", "--show-labels", "use `codeco get apps --columns name,labels`, or the same for nodes"),
    ("get", "--types", "use `codeco get events --state Warning`"),
    ("logs", "-l", "use `codeco logs app/NAME --all` for every replica of an application"),
    ("logs", "--selector", "use `codeco logs app/NAME --all` for every replica of an application"),
    ("logs", "--all-containers", "name each container with `codeco logs REPLICA -c NAME`"),
    ("wait", "-l", WAIT_FOR_APP),
    ("wait", "--selector", WAIT_FOR_APP),
    ("wait", "--all", WAIT_FOR_APP),
    ("run", "--image", APPLY),
    ("scale", "-f", "name the application: `codeco scale app/NAME --replicas N`"),
    ("delete", "-l", "pass the names: `codeco delete $(codeco get apps -l SELECTOR -o name)`"),
    ("delete", "--all", "pass the names: `codeco delete $(codeco get apps -o name)`"),
    ("delete", "--now", "replace a replica with `codeco restart app/NAME --service SERVICE`"),
    ("drain", "--force", "`codeco drain NODE` moves every replica without it"),
];

/// The global options that take a value.
const GLOBAL_OPTIONS: [&str; 3] = ["--context", "--contexts", "--agent"];

/// Returns the equivalent of a kind of Kubernetes that has none of ours to stand for it.
pub(crate) fn equivalent_of_kind(word: &str) -> Option<&'static str> {
    Some(match word.to_ascii_lowercase().trim_end_matches('s') {
        "all" => "use `codeco get apps` and `codeco get pods`, or `codeco status` for the whole fleet",
        "namespace" | "n" => "namespaces need no creating; `codeco get apps -A` shows those in use",
        "configmap" | "cm" | "secret" => {
            "these belong to an application: `codeco get app/NAME -o manifest` lists them"
        }
        "pv" | "pvc" | "persistentvolume" | "persistentvolumeclaim" => {
            "`codeco get app/NAME -o yaml` shows the volumes of each service"
        }
        _ => return None,
    })
}

/// A command line without the program's name, split at its command.
pub(crate) struct CommandLine {
    /// The global options before the command.
    globals: Vec<String>,
    /// A `--namespace` before the command, where only kubectl takes it.
    namespace: Vec<String>,
    words: Vec<String>,
}

impl CommandLine {
    pub(crate) fn new(arguments: impl IntoIterator<Item = String>) -> Self {
        let mut line = Self { globals: Vec::new(), namespace: Vec::new(), words: Vec::new() };
        let mut arguments = arguments.into_iter().peekable();
        while let Some(option) = arguments.next_if(|argument| argument.starts_with('-')) {
            let (name, has_value) =
                option.split_once('=').map_or((option.as_str(), false), |(name, _)| (name, true));
            let is_namespace = matches!(name, "-n" | "--namespace");
            let takes_value = is_namespace || GLOBAL_OPTIONS.contains(&name);
            let value = if takes_value && !has_value { arguments.next() } else { None };
            let list = if is_namespace { &mut line.namespace } else { &mut line.globals };
            list.push(option);
            list.extend(value);
        }
        line.words.extend(arguments);
        line
    }

    /// Returns the command and its arguments.
    pub(crate) fn words(&self) -> &[String] {
        &self.words
    }

    fn starts_with(&self, words: &[&str]) -> bool {
        self.words.iter().map(String::as_str).take(words.len()).eq(words.iter().copied())
    }

    /// Rewrites the command line into ours. Returns `None` if there is nothing to rewrite.
    pub(crate) fn rewrite(&mut self) -> Option<Vec<String>> {
        let rewrite = REWRITES.iter().find(|(theirs, _)| self.starts_with(theirs));
        if rewrite.is_none() && self.namespace.is_empty() {
            return None;
        }
        if let Some((theirs, ours)) = rewrite {
            self.words.splice(..theirs.len(), ours.iter().map(ToString::to_string));
        }
        // All after `--` is the command that `exec` runs.
        let end = self.words.iter().position(|word| word == "--").unwrap_or(self.words.len());
        self.words.splice(end..end, std::mem::take(&mut self.namespace));
        Some([&self.globals[..], &self.words].concat())
    }

    /// Returns the error that names our equivalent, if this is a habit from kubectl.
    pub(crate) fn refusal(&self) -> Option<Failure> {
        if let Some((words, equivalent)) = COMMANDS.iter().find(|(words, _)| self.starts_with(words)) {
            return Some(
                Failure::usage(format!("there is no command `{}`", words.join(" "))).next(*equivalent),
            );
        }
        let options =
            || self.words.iter().take_while(|word| *word != "--").filter_map(|word| word.split('=').next());
        let (command, option, equivalent) = OPTIONS
            .iter()
            .find(|(command, option, _)| self.starts_with(&[command]) && options().any(|it| it == *option))?;
        Some(Failure::usage(format!("`{command}` has no option {option}")).next(*equivalent))
    }
}
