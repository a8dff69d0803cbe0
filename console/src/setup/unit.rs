//! The systemd units of hub and agent.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use codeco_transport::identity::write_private;

use super::{failed, refused};
use crate::failure::{ExitClass, Failure};
use crate::session::Session;

const LOOK_PAUSE: Duration = Duration::from_millis(250);
/// Interval at which an unchanged reason for waiting is shown again.
const REMINDER: Duration = Duration::from_secs(10);
/// Number of the log's last lines that a failure shows.
const LOG_LINES: &str = "8";
const PROXY_VARIABLES: [&str; 4] = ["http_proxy", "https_proxy", "all_proxy", "no_proxy"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    Hub,
    Agent,
}

/// Runs a program of systemd, whose calls have deadlines of their own. Returns its output, or its complaint.
fn output_of(program: &str, arguments: &[&str]) -> Result<String, String> {
    let call = format!("{program} {}", arguments.join(" "));
    let output =
        Command::new(program).args(arguments).env_remove("CODECO_JOIN").stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("{call}: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(format!("{call}: {}", String::from_utf8_lossy(&output.stderr).trim()))
}

pub(super) fn restart_containerd() -> Result<(), Failure> {
    output_of("systemctl", &["restart", "containerd"]).map(drop).map_err(failed)
}

impl Unit {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Hub => "codeco-hub",
            Self::Agent => "codeco-agent",
        }
    }

    /// Fails unless this process could start the unit.
    pub(super) fn check(self) -> Result<(), Failure> {
        if !rustix::process::geteuid().is_root() {
            return Err(refused("only root can set up a machine", "run the command again after `sudo -i`"));
        }
        let remedy = "install CODECO's package on a machine with systemd, or follow \
                      docs/install/linux.md#manual-setup";
        output_of("systemctl", &["cat", self.name()]).map(drop).map_err(|why| refused(why, remedy))
    }

    pub(super) fn is_active(self) -> bool {
        output_of("systemctl", &["is-active", "--quiet", self.name()]).is_ok()
    }

    /// Gives the unit the proxy variables of this process, unless it has some. Returns `true` if it is given any.
    pub(super) fn pass_proxy_on(self, session: &mut Session<'_>) -> Result<bool, Failure> {
        let path =
            PathBuf::from(format!("/etc/codeco/{}-proxy.env", self.name().trim_start_matches("codeco-")));
        let names = PROXY_VARIABLES.into_iter().flat_map(|name| [name.to_owned(), name.to_uppercase()]);
        let line = |name: String| {
            // Within double quotes, systemd gives only these two characters a meaning (systemd.exec(5)).
            let value = std::env::var(&name).ok()?.replace('\\', "\\\\").replace('"', "\\\"");
            Some(format!("{name}=\"{value}\"\n"))
        };
        let text: String = names.filter_map(line).collect();
        if text.is_empty() || path.exists() {
            return Ok(false);
        }
        // A proxy's URL may hold a password.
        std::fs::create_dir_all("/etc/codeco")?;
        write_private(&path, text.as_bytes()).map_err(|error| failed(error.to_string()))?;
        writeln!(session.stderr, "{} is written, with this shell's proxy variables", path.display())?;
        if self == Self::Agent {
            let advice = "to pull images through the proxy, `systemctl edit containerd` and add to [Service]";
            writeln!(session.stderr, "  {advice}: EnvironmentFile={}", path.display())?;
        }
        Ok(true)
    }

    /// Has the unit run, now and after each boot. One that runs is restarted only for news in its files.
    pub(super) fn start(self, has_news: bool, session: &mut Session<'_>) -> Result<(), Failure> {
        let (verb, outcome) = match (self.is_active(), has_news) {
            (false, _) => (Some("start"), "is started"),
            (true, true) => (Some("restart"), "is restarted"),
            (true, false) => (None, "runs already"),
        };
        output_of("systemctl", &["daemon-reload"]).map_err(failed)?;
        for verb in std::iter::once("enable").chain(verb) {
            output_of("systemctl", &[verb, self.name()]).map_err(failed)?;
        }
        Ok(writeln!(session.stderr, "{} {outcome}, and starts at each boot", self.name())?)
    }

    pub(super) fn turn_off(self) -> Result<(), String> {
        output_of("systemctl", &["disable", "--now", self.name()]).map(drop)
    }

    /// Waits until the member at `health` is ready, and shows what it waits for. `while_silent` is the reason before
    /// it answers.
    pub(super) fn await_ready(
        self,
        health: SocketAddr,
        time_max: Duration,
        while_silent: &str,
        session: &mut Session<'_>,
    ) -> Result<(), Failure> {
        let began = Instant::now();
        let mut shown = (String::new(), began);
        loop {
            let reason = match crate::local::get(health, "/readyz") {
                Ok((200, _)) => return Ok(()),
                Ok((_, body)) => crate::render::clean(body.trim().trim_start_matches("not ready: ")),
                Err(_) => while_silent.to_owned(),
            };
            // The unit counts as inactive during its pause before a new try, which is longer than that between looks.
            if !self.is_active() {
                return Err(self.failure(ExitClass::Error, "has ended"));
            }
            if began.elapsed() > time_max {
                return Err(
                    self.failure(ExitClass::Timeout, &format!("is not ready after {time_max:?}: {reason}"))
                );
            }
            if shown.0 != reason || shown.1.elapsed() > REMINDER {
                writeln!(session.stderr, "  {:>3} s  {reason}", began.elapsed().as_secs())?;
                shown = (reason, Instant::now());
            }
            std::thread::sleep(LOOK_PAUSE);
        }
    }

    fn failure(self, class: ExitClass, event: &str) -> Failure {
        let name = self.name();
        let log = output_of("journalctl", &["-u", name, "-n", LOG_LINES, "-o", "cat", "-q", "--no-pager"]);
        let log = log.map_or_default(|log| format!("; its log ends with:\n{log}"));
        let next =
            format!("correct the cause and repeat the command; `journalctl -u {name}` shows the whole log");
        Failure { class, ..failed(format!("{name} {event}{log}")).next(next) }
    }
}
