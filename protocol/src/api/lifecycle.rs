//! The way in which a container is asked to stop: `stopSignal` and `preStop` of Kubernetes' core/v1 `Lifecycle`.

use std::time::Duration;

use serde_json::Value;

use super::probe::ProbeAction;
use super::read::probe::read_hook;
use super::read::{Node, Report};
use super::warnings::is_filled;

/// A signal that asks a program to stop. Each variant is the signal of that name in signal(7).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum StopSignal {
    /// `SIGABRT`.
    Abrt,
    /// `SIGALRM`.
    Alrm,
    /// `SIGHUP`.
    Hup,
    /// `SIGINT`.
    Int,
    /// `SIGKILL`.
    Kill,
    /// `SIGPWR`.
    Pwr,
    /// `SIGQUIT`.
    Quit,
    /// `SIGTERM`.
    #[default]
    Term,
    /// `SIGUSR1`.
    Usr1,
    /// `SIGUSR2`.
    Usr2,
    /// `SIGWINCH`.
    Winch,
}

impl StopSignal {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "SIGABRT" => Self::Abrt,
            "SIGALRM" => Self::Alrm,
            "SIGHUP" => Self::Hup,
            "SIGINT" => Self::Int,
            "SIGKILL" => Self::Kill,
            "SIGPWR" => Self::Pwr,
            "SIGQUIT" => Self::Quit,
            "SIGTERM" => Self::Term,
            "SIGUSR1" => Self::Usr1,
            "SIGUSR2" => Self::Usr2,
            "SIGWINCH" => Self::Winch,
            _ => return None,
        })
    }
}

/// A hook that runs after the start of a container, or before its stop signal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Hook {
    /// Runs a command or sends an HTTP request, as a probe does.
    Action(ProbeAction),
    /// Waits.
    Sleep(Duration),
}

/// The parts of a container's `lifecycle` that the runtime `process` carries out.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Lifecycle {
    /// The signal for the container's main process.
    pub stop_signal: StopSignal,
    /// The hook that precedes the signal.
    pub pre_stop: Option<Hook>,
    /// Names of the fields that are unsupported or invalid. They cause a warning and no error, because
    /// releases that did not read `lifecycle` have accepted them.
    pub ignored: Vec<String>,
}

impl Lifecycle {
    /// Reads the `lifecycle` of a container in a pod spec.
    #[must_use]
    pub fn from_container(container: &Value) -> Self {
        let mut lifecycle = Self::default();
        let fields = container["lifecycle"].as_object().into_iter().flatten();
        for (key, value) in fields.filter(|(_, value)| is_filled(value)) {
            let read = match key.as_str() {
                "stopSignal" => {
                    value.as_str().and_then(StopSignal::named).map(|signal| lifecycle.stop_signal = signal)
                }
                "preStop" => valid_hook(container, key).map(|hook| lifecycle.pre_stop = Some(hook)),
                _ => None,
            };
            if read.is_none() {
                lifecycle.ignored.push(key.clone());
            }
        }
        lifecycle
    }
}

pub(super) fn valid_hook(container: &Value, key: &str) -> Option<Hook> {
    let report = Report::default();
    let hook = Node::root(container, &report).object().and_then(|fields| read_hook(&fields, key));
    hook.filter(|_| report.into_problems().is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(lifecycle: &Value) -> Lifecycle {
        let ports = json!([{"name": "web", "containerPort": 81}]);
        Lifecycle::from_container(&json!({"ports": ports, "lifecycle": lifecycle}))
    }

    #[test]
    fn signal_and_each_kind_of_hook_are_read() {
        assert_eq!(read(&Value::Null), Lifecycle::default());
        assert_eq!(read(&json!({"stopSignal": "SIGQUIT"})).stop_signal, StopSignal::Quit);
        let hook = |hook: Value| read(&json!({"preStop": hook})).pre_stop.unwrap();
        assert_eq!(hook(json!({"sleep": {"seconds": 3}})), Hook::Sleep(Duration::from_secs(3)));
        let command = ProbeAction::Exec(vec!["true".into()]);
        assert_eq!(hook(json!({"exec": {"command": ["true"]}})), Hook::Action(command));
        let request = hook(json!({"httpGet": {"port": "web"}}));
        assert!(matches!(request, Hook::Action(ProbeAction::Http { port: 81, .. })), "{request:?}");
    }

    #[test]
    fn unsupported_and_invalid_fields_are_named_and_leave_the_defaults() {
        let sleep = json!({"sleep": {"seconds": 1}});
        for (key, value) in [
            ("postStart", sleep.clone()),
            ("stopSignal", json!("QUIT")),
            ("preStop", json!({"tcpSocket": {"port": 1}})),
            ("preStop", json!({"exec": {"command": ["kill", 1]}})),
            ("preStop", json!({"sleep": sleep["sleep"], "exec": {"command": ["true"]}})),
        ] {
            let expected = Lifecycle { ignored: vec![key.to_owned()], ..Lifecycle::default() };
            assert_eq!(read(&json!({key: value})), expected);
        }
    }
}
