//! A second hub beside a fleet's own.

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use codeco_console::local::{free_address, get};
use codeco_tests::{program, until};

/// A second hub of the fleet, with its own state and the same CA.
pub(crate) struct SecondHub {
    pub(crate) child: Child,
    pub(crate) udp: SocketAddr,
    api: SocketAddr,
    folder: PathBuf,
}

impl SecondHub {
    pub(crate) fn start(folder: &Path, first: &Path, udp: SocketAddr, argument: &str) -> Self {
        // The authority arrives as in the chart: printed by the first hub, in a file that others may read.
        let authority = folder.join("authority");
        std::fs::create_dir_all(folder).unwrap();
        let mut print = Command::new(program());
        print
            .args(["hub", "--print-authority", "--state"])
            .arg(first)
            .stdout(File::create(&authority).unwrap());
        assert!(print.status().unwrap().success());
        let (api, http) = (free_address().unwrap(), free_address().unwrap());
        let log = File::create(folder.join("log")).unwrap();
        let mut command = Command::new(program());
        command
            .args(["hub", "--name", "hub-2", argument, "--ca-from"])
            .arg(&authority)
            .arg("--state")
            .arg(folder);
        for (flag, address) in [("--listen", udp), ("--api", api), ("--http", http)] {
            command.args([flag, &address.to_string()]);
        }
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        let hub = Self { child: command.spawn().unwrap(), udp, api, folder: folder.to_owned() };
        let ready = until("the second hub is ready", || match get(http, "/readyz") {
            Ok((200, _)) => Ok(()),
            other => Err(format!("{other:?}")),
        });
        ready.unwrap_or_else(|e| panic!("{e}\n{}", std::fs::read_to_string(folder.join("log")).unwrap()));
        hub
    }

    /// Runs a command with this hub's own token. Returns its output if it succeeds.
    pub(crate) fn codeco(&self, arguments: &str) -> Option<String> {
        let script = format!(
            "$0 hub --state $1 --api {} --print-access | $0 context import - >/dev/null && $0 {arguments}",
            self.api
        );
        let mut command = Command::new("sh");
        command.args(["-c", &script, program()]).arg(&self.folder);
        let output = command.env("CODECO_CONFIG", self.folder.join("contexts.yaml")).output().unwrap();
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

impl Drop for SecondHub {
    fn drop(&mut self) {
        // The process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
