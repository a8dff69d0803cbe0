//! The choice of a node's runtime.

use clap::ValueEnum;
use codeco_node_agent::agent::{
    AgentConfig, AgentOptions, RuntimeKind, fault_of_containers, missing_for_containers,
};
use toml::{Table, Value};

use super::{failed, refused};
use crate::failure::Failure;
use crate::session::Session;

const INSTALL: &str = "apt install containerd runc containernetworking-plugins iptables";

/// The runtimes of a machine without Kubernetes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Runtime {
    /// Run images, with containerd and runc.
    Containers,
    /// Run programs that are installed on the machine.
    Process,
}

impl Runtime {
    pub(super) fn value(self) -> Value {
        match self {
            Self::Containers => "containers".into(),
            Self::Process => "process".into(),
        }
    }
}

fn missing(config: &AgentConfig) -> Option<String> {
    let missing = missing_for_containers(config);
    (!missing.is_empty()).then(|| missing.join("; "))
}

/// Chooses the runtime of a new node with the `given` keys, and says why.
pub(super) fn choose(given: &Table, session: &mut Session<'_>) -> Result<Runtime, Failure> {
    let options = toml::from_str::<AgentOptions>(&given.to_string()).ok();
    // The plan reports a wrong value.
    let Some(config) = options.and_then(|options| options.resolve().ok()) else {
        return Ok(Runtime::Process);
    };
    let Some(missing) = missing(&config) else {
        writeln!(
            session.stderr,
            "the runtime is containers: containerd, runc and the CNI plugins are there"
        )?;
        return Ok(Runtime::Containers);
    };
    writeln!(session.stderr, "the runtime is process, which runs no images: {missing}")?;
    writeln!(
        session.stderr,
        "  for images, `{INSTALL}`, and repeat this with --runtime containers --overwrite"
    )?;
    Ok(Runtime::Process)
}

/// Fails if the machine lacks something that the configured runtime needs.
pub(super) fn check(config: &AgentConfig) -> Result<(), Failure> {
    if config.runtime != RuntimeKind::Containers {
        return Ok(());
    }
    let cannot = |why: &str, remedy: &str| {
        let remedy = format!("{remedy}; or choose --runtime process");
        Err(refused(format!("the runtime containers cannot work here: {why}"), &remedy))
    };
    if let Some(missing) = missing(config) {
        return cannot(&missing, &format!("`{INSTALL}`"));
    }
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let executor = executor.map_err(|error| failed(format!("cannot check this machine: {error}")))?;
    let Some(check) = executor.block_on(fault_of_containers(config)) else { return Ok(()) };
    let remedy = format!("{} (an agent's option is --set KEY=VALUE here)", check.next.unwrap_or_default());
    cannot(&format!("{}: {}", check.check, check.found), &remedy)
}
