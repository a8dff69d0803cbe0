//! Runs the programs that make a network: the CNI plugins, and iptables.

use std::ffi::OsStr;
use std::io;
use std::process::{Output, Stdio};
use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

/// The longest run. Each takes some milliseconds, unless it waits for the lock of iptables.
const RUN_TIME_MAX: Duration = Duration::from_secs(20);

/// Returns a command that finds iptables, also if the agent's `PATH` lacks the folders of root.
pub(super) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut path = std::env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into());
    path.push(":/usr/sbin:/sbin");
    let mut command = Command::new(program);
    command.env("PATH", path).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.kill_on_drop(true);
    command
}

/// Runs a [`command`] to its end.
pub(super) async fn run(command: &mut Command, input: &[u8]) -> io::Result<Output> {
    let mut child = command.spawn()?;
    let finished = async move {
        if let Some(mut stdin) = child.stdin.take() {
            // A program that fails before it reads says why in its output.
            let _ = stdin.write_all(input).await;
        }
        child.wait_with_output().await
    };
    tokio::time::timeout(RUN_TIME_MAX, finished).await?
}
