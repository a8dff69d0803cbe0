//! The namespaces in which one side runs: of network, processes, mounts and control groups.
//!
//! The network has only loopback, and /run is empty. The kernel ends all processes of a PID namespace with its first one, and the
//! mounts go with the last, so a side leaves nothing behind however it ends (pid_namespaces(7)).

use std::ffi::OsString;
use std::path::Path;
use std::process::{Command, Stdio};

use tokio::signal::unix::{SignalKind, signal};

use super::groups::{self, Groups, Subtree};
use crate::testbed::Error;

/// The first process of the namespace, which reaps its orphans. Its child joins the control groups that are
/// named before `--`, makes them the roots of a namespace, and becomes the command after `--`.
const FIRST_PROCESS: &str = r#"(
    while [ "$1" != -- ]; do echo 0 > "$1/cgroup.procs" || exit; shift; done
    exec unshare --cgroup "$@"
); exit $?"#;

pub(super) fn check_prerequisites() -> Result<(), Error> {
    if !rustix::process::geteuid().is_root() {
        return Err("this benchmark makes namespaces: run it as root".into());
    }
    for (program, package) in [("unshare", "util-linux"), ("mount", "mount"), ("ip", "iproute2")] {
        if Command::new(program).arg("-V").output().is_err() {
            return Err(format!("{program} is missing: apt-get install {package}").into());
        }
    }
    Ok(())
}

/// Runs this program with `arguments` in an enclosure, until it ends or a signal asks this process to end.
pub(super) fn run(arguments: &[OsString], variables: &[(&str, &Path)], groups: Groups) -> Result<(), Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hangup = signal(SignalKind::hangup())?;
        let subtree = if groups == Groups::Without { Subtree::default() } else { Subtree::make()? };
        let mut child = tokio::process::Command::new("unshare")
            .args(["--net", "--pid", "--kill-child", "--mount-proc", "--", "sh", "-c", FIRST_PROCESS, "sh"])
            .args(subtree.folders())
            .arg("--")
            .arg(std::env::current_exe()?)
            .args(arguments)
            .envs(variables.iter().copied())
            .stdin(Stdio::null())
            .spawn()?;
        let status = tokio::select! {
            status = child.wait() => Some(status?),
            _ = interrupt.recv() => None,
            _ = terminate.recv() => None,
            _ = hangup.recv() => None,
        };
        match status {
            Some(status) if status.success() => Ok(()),
            Some(status) => Err(Error::from(format!("a side failed ({status})"))),
            None => {
                child.kill().await?;
                Err(Error::from("interrupted"))
            }
        }
    })
}

/// Prepares the enclosure from inside.
pub(super) fn furnish(groups: Groups) -> Result<(), Error> {
    if rustix::process::getppid().is_none_or(|parent| !parent.is_init()) {
        return Err("only `codeco-bench nomad` starts this command".into());
    }
    output_of(Command::new("ip").args(["link", "set", "lo", "up"]))?;
    // Sockets in the file system are reachable from any network namespace. Nomad 1.6.3 calls that of Docker as it
    // starts, even with that driver off (`recoverPauseContainers` in its drivers/docker).
    output_of(Command::new("mount").args(["-t", "tmpfs", "tmpfs", "/run"]))?;
    groups::mount_own(groups)
}

/// Runs a command and returns its standard output.
pub(super) fn output_of(command: &mut Command) -> Result<String, Error> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.stdin(Stdio::null()).output().map_err(|error| format!("{name}: {error}"))?;
    if !output.status.success() {
        return Err(format!("{name} failed: {}", String::from_utf8_lossy(&output.stderr).trim()).into());
    }
    Ok(String::from_utf8(output.stdout)?)
}
