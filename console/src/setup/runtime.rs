//! The choice of a node's runtime.

use std::path::Path;

use clap::ValueEnum;
use codeco_node_agent::agent::{
    AgentConfig, AgentOptions, Missing, RuntimeKind, fault_of_containers, missing_for_containers,
    try_out_containers,
};
use codeco_protocol::api::Verdict;
use toml::{Table, Value};

use super::{failed, refused};
use crate::failure::Failure;
use crate::session::Session;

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

fn describe(missing: &[Missing]) -> String {
    missing.iter().map(|missing| missing.what.as_str()).collect::<Vec<_>>().join("; ")
}

/// Names only the missing packages. Docker's `containerd.io` conflicts with `containerd` and `runc`, so installing
/// those would remove Docker.
fn remedy(missing: &[Missing]) -> String {
    let packages: Vec<&str> = missing.iter().filter_map(|missing| missing.package).collect();
    if packages.is_empty() {
        return "correct that".to_owned();
    }
    let installer = if Path::new("/usr/bin/dnf").exists() { "dnf" } else { "apt" };
    format!("run `{installer} install {}`", packages.join(" "))
}

fn block_on<T>(work: impl Future<Output = T>) -> Result<T, Failure> {
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build();
    Ok(executor.map_err(|error| failed(format!("cannot check this machine: {error}")))?.block_on(work))
}

/// Chooses the runtime of a new node with the `given` keys, and says why.
pub(super) fn choose(given: &Table, session: &mut Session<'_>) -> Result<Runtime, Failure> {
    let options = toml::from_str::<AgentOptions>(&given.to_string()).ok();
    // The plan reports a wrong value.
    let Some(config) = options.and_then(|options| options.resolve().ok()) else {
        return Ok(Runtime::Process);
    };
    let missing = missing_for_containers(&config);
    if missing.is_empty() {
        writeln!(
            session.stderr,
            "the runtime is containers: containerd, runc and the CNI plugins are there"
        )?;
        return Ok(Runtime::Containers);
    }
    writeln!(session.stderr, "the runtime is process, which runs no images: {}", describe(&missing))?;
    writeln!(
        session.stderr,
        "  for images, {}, and repeat this with --runtime containers --overwrite",
        remedy(&missing)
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
    let missing = missing_for_containers(config);
    if !missing.is_empty() {
        return cannot(&describe(&missing), &remedy(&missing));
    }
    let Some(check) = block_on(fault_of_containers(config))? else { return Ok(()) };
    let remedy = format!("{} (an agent's option is --set KEY=VALUE here)", check.next.unwrap_or_default());
    cannot(&format!("{}: {}", check.check, check.found), &remedy)
}

/// Tries what a container needs of this machine. The node has joined by then, because the trial adds firewall rules.
pub(super) fn try_out(config: &AgentConfig, session: &mut Session<'_>) -> Result<(), Failure> {
    if config.runtime != RuntimeKind::Containers {
        return Ok(());
    }
    for check in block_on(try_out_containers(config))? {
        let remedy = check.next.unwrap_or_default();
        match check.verdict {
            Verdict::Failed => {
                return Err(failed(format!("the node has joined, but {}", check.found)).next(remedy));
            }
            Verdict::Warning => session.warn(&[format!("{}; {remedy}", check.found)])?,
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_packages_are_advised() {
        let plugins = Missing { what: "no plugins".to_owned(), package: Some("containernetworking-plugins") };
        let kernel = Missing { what: "no overlayfs".to_owned(), package: None };
        assert!(remedy(&[plugins, kernel]).ends_with(" install containernetworking-plugins`"));
    }
}
