//! Actions. Each is one `codeco` command line, which is shown first and then run by the command's own code with the
//! session's token. So roles and the audit trail need nothing from the console.

use std::fmt;
use std::sync::Arc;

use clap::Parser as _;
use codeco_protocol::api::{ApiRole, NAMESPACE_DEFAULT, REPLICAS_PER_SERVICE_MAX};
use codeco_protocol::ids::{AppName, ClusterName, Namespace, NodeName, ServiceName};
use serde::{Deserialize, Serialize};

use super::{Gateway, reply};
use crate::failure::Failure;
use crate::session::Session;
use crate::{Cli, Command};

/// Duration of a pause, in seconds.
pub(super) const PAUSE_SECONDS: u32 = 30;
/// Duration of a cut, in seconds.
pub(super) const CUT_SECONDS: u32 = 60;
/// Maximum length of the name of a hub or an actor.
const NAME_LEN_MAX: usize = 253;

/// An action. No name can begin with a hyphen, so none can become an option. Unknown fields are refused, because a
/// misspelt `node` would drain its whole cluster.
#[derive(Debug, Deserialize)]
#[serde(tag = "kind", rename_all = "camelCase", deny_unknown_fields)]
pub(super) enum Action {
    Cordon(Place),
    Uncordon(Place),
    Drain(Place),
    Scale { namespace: Namespace, app: AppName, service: ServiceName, replicas: u32 },
    Restart(Services),
    Run(Services),
    Rollback { namespace: Namespace, app: AppName, to: Option<u64> },
    RestartActor(Actor),
    Panic(Actor),
    Fault { member: Member, fault: Fault },
}

/// A node, or a whole cluster.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Place {
    pub(super) cluster: ClusterName,
    pub(super) node: Option<NodeName>,
}

/// One service of an application, or all.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Services {
    pub(super) namespace: Namespace,
    pub(super) app: AppName,
    pub(super) service: Option<ServiceName>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Actor {
    pub(super) member: Member,
    pub(super) actor: ActorPath,
}

#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct ActorPath(pub(super) String);

#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
pub(super) enum Member {
    Hub(String),
    Node(ClusterName, NodeName),
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Fault {
    Kill,
    Pause,
    Cut,
    Heal,
}

/// The answer to `POST console/actions/run`.
#[derive(Debug, Serialize)]
pub(super) struct Outcome {
    output: String,
}

fn plain_name(text: String) -> Result<String, String> {
    let is_plain = text.len() <= NAME_LEN_MAX
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && !text.contains(char::is_control);
    if is_plain { Ok(text) } else { Err(format!("{text:.80?} is not a name")) }
}

impl TryFrom<String> for ActorPath {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        plain_name(text).map(Self)
    }
}

impl TryFrom<String> for Member {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let Some((cluster, node)) = text.split_once('/') else { return plain_name(text).map(Self::Hub) };
        let cluster = ClusterName::new(cluster).map_err(|error| error.to_string())?;
        Ok(Self::Node(cluster, NodeName::new(node).map_err(|error| error.to_string())?))
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Hub(name) => f.write_str(name),
            Self::Node(cluster, node) => write!(f, "{cluster}/{node}"),
        }
    }
}

/// Names a node. Commands would take a cluster named `cluster` or `node` for the kind of object.
fn node_word(cluster: &ClusterName, node: &NodeName) -> String {
    let kind = if matches!(cluster.as_str(), "cluster" | "node") { "node/" } else { "" };
    format!("{kind}{cluster}/{node}")
}

impl Place {
    pub(super) fn word(&self) -> String {
        match &self.node {
            Some(node) => node_word(&self.cluster, node),
            None => format!("cluster/{}", self.cluster),
        }
    }
}

/// The words of a command line, without the program's name.
#[derive(Debug)]
pub(super) struct Line(Vec<String>);

impl Line {
    fn new(words: &[&str]) -> Self {
        Self(words.iter().map(|word| (*word).to_owned()).collect())
    }

    fn for_app(verb: &str, namespace: &Namespace, app: &AppName) -> Self {
        let namespace = Some(namespace).filter(|name| name.as_str() != NAMESPACE_DEFAULT);
        Self::new(&[verb, &format!("app/{app}")]).with_optional("--namespace", namespace)
    }

    fn for_actor(verb: &[&str], Actor { member, actor }: &Actor) -> Self {
        Self::new(verb).with(&format!("actor/{}", actor.0)).with("--member").with(&member.to_string())
    }

    fn with(mut self, word: &str) -> Self {
        self.0.push(word.to_owned());
        self
    }

    fn with_optional(self, option: &str, value: Option<impl fmt::Display>) -> Self {
        match value {
            Some(value) => self.with(option).with(&value.to_string()),
            None => self,
        }
    }

    /// Returns the line as it is typed into a POSIX shell.
    pub(super) fn quoted(&self) -> String {
        let words: Vec<_> = self.0.iter().map(|word| crate::shell_word::quoted(word)).collect();
        format!("codeco {}", words.join(" "))
    }

    fn parse(&self) -> Result<Cli, Failure> {
        let words = std::iter::once("codeco").chain(self.0.iter().map(String::as_str));
        Cli::try_parse_from(words).map_err(|error| {
            let text = error.to_string();
            reply::invalid(text.lines().next().unwrap_or_default().trim_start_matches("error: "))
        })
    }
}

impl Action {
    /// Returns the role that the command's routes need.
    pub(super) fn role(&self) -> ApiRole {
        match self {
            Self::Scale { .. }
            | Self::Restart(_)
            | Self::Run(_)
            | Self::Rollback { .. }
            | Self::RestartActor(_) => ApiRole::Operator,
            Self::Cordon(_) | Self::Uncordon(_) | Self::Drain(_) | Self::Panic(_) | Self::Fault { .. } => {
                ApiRole::Admin
            }
        }
    }

    /// Returns the namespace that it changes, or `None` if it concerns the whole fleet.
    pub(super) fn namespace(&self) -> Option<&Namespace> {
        match self {
            Self::Scale { namespace, .. }
            | Self::Rollback { namespace, .. }
            | Self::Restart(Services { namespace, .. })
            | Self::Run(Services { namespace, .. }) => Some(namespace),
            _ => None,
        }
    }

    /// Returns its command line, which names `context` if there is one. The command accepts that line.
    pub(super) fn line(&self, context: Option<String>) -> Result<Line, Failure> {
        if self.exceeds_replicas_max() {
            return Err(reply::invalid(format!("a service has at most {REPLICAS_PER_SERVICE_MAX} replicas")));
        }
        let line = self.unchecked_line(context)?;
        line.parse()?;
        Ok(line)
    }

    pub(super) fn exceeds_replicas_max(&self) -> bool {
        matches!(self, Self::Scale { replicas, .. } if *replicas > REPLICAS_PER_SERVICE_MAX)
    }

    /// Like `line`, also for values that the command refuses.
    pub(super) fn unchecked_line(&self, context: Option<String>) -> Result<Line, Failure> {
        let mut line = match self {
            Self::Cordon(Place { node: None, .. }) => {
                return Err(reply::invalid("only a node can be cordoned").next("drain the cluster instead"));
            }
            Self::Cordon(place) => Line::new(&["cordon", &place.word()]),
            Self::Uncordon(place) => Line::new(&["uncordon", &place.word()]),
            Self::Drain(place) => Line::new(&["drain", &place.word(), "--no-wait"]),
            Self::Scale { namespace, app, service, replicas } => Line::for_app("scale", namespace, app)
                .with("--service")
                .with(service.as_str())
                .with("--replicas")
                .with(&replicas.to_string()),
            Self::Restart(Services { namespace, app, service }) => {
                Line::for_app("restart", namespace, app).with_optional("--service", service.as_ref())
            }
            Self::Run(Services { namespace, app, service }) => {
                Line::for_app("run", namespace, app).with_optional("--service", service.as_ref())
            }
            Self::Rollback { namespace, app, to } => {
                Line::for_app("rollback", namespace, app).with_optional("--to", *to)
            }
            Self::RestartActor(actor) => Line::for_actor(&["restart"], actor),
            Self::Panic(actor) => Line::for_actor(&["fault", "panic"], actor),
            Self::Fault { member, fault } => {
                let target = match member {
                    Member::Hub(name) => name.clone(),
                    Member::Node(cluster, node) => node_word(cluster, node),
                };
                match fault {
                    Fault::Kill => Line::new(&["fault", "kill", &target]),
                    Fault::Pause => {
                        Line::new(&["fault", "pause", &target, "--for", &format!("{PAUSE_SECONDS}s")])
                    }
                    Fault::Cut => {
                        Line::new(&["fault", "partition", &target, "--for", &format!("{CUT_SECONDS}s")])
                    }
                    Fault::Heal => Line::new(&["fault", "heal", &target]),
                }
            }
        };
        line.0.extend(context.map(|name| format!("--context={name}")));
        Ok(line)
    }

    /// Runs its command line, and returns what that prints. Blocks.
    pub(super) fn run(&self, gateway: &Arc<Gateway>) -> Result<Outcome, Failure> {
        let Command::Ask(command) = self.line(None)?.parse()?.command else {
            return Err(reply::invalid("the action is no request to the fleet"));
        };
        let mut stdout = Vec::new();
        let mut stderr = Vec::new();
        command.run(&mut Session {
            contexts: std::path::PathBuf::new(),
            context: None,
            agent: None,
            gateway: Some(gateway.as_ref()),
            stdin: &mut std::io::empty(),
            stdout: &mut stdout,
            stderr: &mut stderr,
            paint: false,
            is_terminal: false,
        })?;
        stdout.append(&mut stderr);
        Ok(Outcome { output: String::from_utf8_lossy(&stdout).into_owned() })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn line_of(action: Value) -> Result<String, String> {
        let action: Action = serde_json::from_value(action).map_err(|error| error.to_string())?;
        action.line(None).map(|line| line.quoted()).map_err(|failure| failure.to_text())
    }

    #[test]
    fn each_action_is_a_line_that_the_command_accepts() {
        for (action, line) in [
            (json!({"kind": "cordon", "cluster": "edge", "node": "a"}), "cordon edge/a"),
            (json!({"kind": "uncordon", "cluster": "edge"}), "uncordon cluster/edge"),
            (json!({"kind": "drain", "cluster": "cluster", "node": "a"}), "drain node/cluster/a --no-wait"),
            (
                json!({"kind": "scale", "namespace": "shop", "app": "web", "service": "front", "replicas": 3}),
                "scale app/web --namespace shop --service front --replicas 3",
            ),
            (json!({"kind": "restart", "namespace": "default", "app": "web"}), "restart app/web"),
            (
                json!({"kind": "run", "namespace": "default", "app": "web", "service": "job"}),
                "run app/web --service job",
            ),
            (
                json!({"kind": "rollback", "namespace": "default", "app": "web", "to": 2}),
                "rollback app/web --to 2",
            ),
            (
                json!({"kind": "restartActor", "member": "edge/a", "actor": "swm/elector"}),
                "restart actor/swm/elector --member edge/a",
            ),
            (
                json!({"kind": "panic", "member": "hub", "actor": "it's $HOME"}),
                r"fault panic 'actor/it'\''s $HOME' --member hub",
            ),
            (
                json!({"kind": "fault", "member": "edge/a", "fault": "cut"}),
                "fault partition edge/a --for 60s",
            ),
            (json!({"kind": "fault", "member": "hub", "fault": "pause"}), "fault pause hub --for 30s"),
        ] {
            assert_eq!(line_of(action), Ok(format!("codeco {line}")));
        }
    }

    #[test]
    fn name_cannot_become_an_option_or_widen_the_action() {
        for action in [
            json!({"kind": "drain", "cluster": "edge", "nod": "a"}),
            json!({"kind": "drain", "cluster": "--help"}),
            json!({"kind": "cordon", "cluster": "edge"}),
            json!({"kind": "restart", "namespace": "default", "app": "web", "service": "--wait"}),
            json!({"kind": "scale", "namespace": "a", "app": "b", "service": "c", "replicas": u32::MAX}),
            json!({"kind": "fault", "member": "--contexts=other", "fault": "kill"}),
            json!({"kind": "panic", "member": "hub", "actor": "a\nb"}),
            json!({"kind": "delete", "namespace": "default", "app": "web"}),
        ] {
            assert!(line_of(action.clone()).is_err(), "{action}");
        }
    }
}
