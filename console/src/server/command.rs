//! The options of `codeco console`, and its life as a process.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use clap::Args;
use codeco_fabric::process::{DaemonOptions, run_daemon};

use super::connections::{Callers, Door};
use super::sign_in::{TeamSignIn, Way};
use super::site::{PublicUrl, Site};
use super::upstream::{Source, Upstream};
use super::{Audience, Console, failed, keyboard, listen, tls};
use crate::contexts::Contexts;
use crate::failure::Failure;
use crate::session::Session;

/// Options of `codeco console`.
#[derive(Debug, Args)]
pub(crate) struct ConsoleCommand {
    /// Address to listen at. Only --team allows one outside loopback [default: 127.0.0.1:7480; without --team a
    /// free port if that is taken].
    #[arg(long, env = "CODECO_CONSOLE_LISTEN", value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// Open the link in a browser.
    #[arg(long)]
    open: bool,
    /// Serve a team. The console then uses no token of its own: each person signs in.
    #[arg(long, env = "CODECO_CONSOLE_TEAM")]
    team: bool,
    /// Address that people open, with the base path if there is one. Requests for other hosts are refused.
    #[arg(long, env = "CODECO_CONSOLE_PUBLIC_URL", value_name = "https://HOST[:PORT][/PATH]")]
    public_url: Option<PublicUrl>,
    /// File with the certificate for that host and its chain, in PEM. It is read again when it changes.
    #[arg(long, env = "CODECO_CONSOLE_TLS_CERT", value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// File with the key of that certificate, in PEM.
    #[arg(long, env = "CODECO_CONSOLE_TLS_KEY", value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// A proxy serves HTTPS in front of the console, and passes on the header Host and the whole path.
    #[arg(long, env = "CODECO_CONSOLE_BEHIND_PROXY")]
    behind_proxy: bool,
    /// URL of the hub, for --team [default: that of the current context].
    #[arg(long, env = "CODECO_CONSOLE_SERVER", value_name = "https://HOST:PORT", requires = "ca")]
    server: Option<String>,
    /// File with the fleet's CA certificate, which is not secret. It is read again when it changes.
    #[arg(long, env = "CODECO_CONSOLE_CA", value_name = "FILE", requires = "server")]
    ca: Option<PathBuf>,
    /// Ways in which a team signs in. The device flow also needs `signIn` in the fleet's rules [default: both].
    #[arg(long, env = "CODECO_CONSOLE_SIGN_IN", value_enum, value_delimiter = ',', value_name = "WAY")]
    sign_in: Vec<Way>,
    #[command(flatten)]
    daemon: DaemonOptions,
}

impl ConsoleCommand {
    pub(crate) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let console = self.start(session)?;
        let mut result = Ok(());
        run_daemon(&self.daemon, |stop| async {
            tokio::select! {
                () = stop => {}
                Err(failure) = self.show_links(&console, session) => result = Err(failure),
            }
            Ok(())
        })
        .map_err(failed)?;
        result
    }

    /// Checks the options, and starts to serve.
    pub(crate) fn start(&self, session: &Session<'_>) -> Result<Console, Failure> {
        if self.team { self.start_for_team(session) } else { self.start_for_owner(session) }
    }

    fn start_for_owner(&self, session: &Session<'_>) -> Result<Console, Failure> {
        let team_options = [
            ("--public-url", self.public_url.is_some()),
            ("--tls-cert", self.tls_cert.is_some()),
            ("--behind-proxy", self.behind_proxy),
            ("--server", self.server.is_some()),
            ("--sign-in", !self.sign_in.is_empty()),
            ("an address outside loopback", self.is_exposed()),
        ];
        if let Some((option, _)) = team_options.iter().find(|(_, is_given)| *is_given) {
            return Err(Failure::usage(format!("{option} needs --team")).next(
                "without --team the console acts with your token, so it serves only this machine; from another \
                 one, use `ssh -L 7480:127.0.0.1:7480`",
            ));
        }
        if session.agent.is_some() {
            // This learns the agent's address, or says why there is none.
            session.client()?;
        }
        let upstream = Upstream::new(saved_context(session)?)?;
        Console::start(
            Door::plain(listen(self.listen)?),
            Site::Loopback,
            Audience::owner(&upstream),
            upstream,
        )
    }

    fn start_for_team(&self, session: &Session<'_>) -> Result<Console, Failure> {
        if session.agent.is_some() {
            return Err(Failure::usage("--agent does not go with --team, because people sign in at the hub")
                .next("each person runs `codeco console --agent CLUSTER`"));
        }
        let url = self.public_url.clone().ok_or_else(|| {
            Failure::usage("--team needs --public-url")
                .next("name the address that people open, such as https://console.example.org")
        })?;
        let files = self.tls_cert.clone().zip(self.tls_key.clone());
        if files.is_none() && !self.behind_proxy && self.is_exposed() {
            return Err(Failure::usage("tokens would cross the network in plain HTTP")
                .next("give --tls-cert and --tls-key, or --behind-proxy if a proxy serves HTTPS"));
        }
        if files.is_some() && !url.is_https() {
            return Err(Failure::usage("--tls-cert needs a --public-url that begins with https://"));
        }
        let source = match self.server.clone().zip(self.ca.clone()) {
            Some((server, ca)) => Source::Address { server, ca },
            None => {
                saved_context(session).map_err(|error| error.next("name the hub with --server and --ca"))?
            }
        };
        let upstream = Upstream::new(source)?;
        let door = Door {
            tls: files.map(|(chain, key)| tls::acceptor(chain, key)).transpose()?,
            // A proxy or a bookmark names the port, so another one would not do.
            listener: listen(Some(self.listen.unwrap_or(SocketAddr::from(([127, 0, 0, 1], super::PORT)))))?,
            callers: if self.is_exposed() && !self.behind_proxy { Callers::Apart } else { Callers::Alike },
        };
        Console::start(door, Site::Public(url), Audience::Team(TeamSignIn::new(&self.sign_in)), upstream)
    }

    fn is_exposed(&self) -> bool {
        self.listen.is_some_and(|address| !address.ip().to_canonical().is_loopback())
    }

    /// Prints the link, and for the owner a new one at each Enter.
    async fn show_links(&self, console: &Console, session: &mut Session<'_>) -> Result<(), Failure> {
        if self.team {
            tracing::info!(address = %console.address(), "the console listens");
        } else {
            writeln!(session.stderr, "This link works once. Enter prints a new one, and Ctrl-C stops.")?;
        }
        print_link(console, session)?;
        if self.open {
            open_browser(&console.link()?, session)?;
        }
        if !self.team && !self.daemon.exit_with_stdin {
            let mut enters = keyboard::enters();
            while enters.recv().await.is_some() {
                print_link(console, session)?;
            }
        }
        Ok(())
    }
}

/// Returns the context that is current now. A later `context use` must not turn an open page to another fleet.
fn saved_context(session: &Session<'_>) -> Result<Source, Failure> {
    let contexts = Contexts::load(&session.contexts)?;
    let name = contexts.pick(session.context.as_deref(), &session.contexts)?.name.clone();
    Ok(Source::Saved { contexts: session.contexts.clone(), name, agent: session.agent.clone() })
}

fn print_link(console: &Console, session: &mut Session<'_>) -> Result<(), Failure> {
    writeln!(session.stdout, "{}", console.link()?)?;
    Ok(session.stdout.flush()?)
}

fn open_browser(link: &str, session: &mut Session<'_>) -> Result<(), Failure> {
    let mut opener = Command::new("xdg-open");
    opener.arg(link).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    match tokio::process::Command::from(opener).spawn() {
        // The runtime reaps the child, which may live as long as the browser.
        Ok(_) => Ok(()),
        Err(error) => session.warn(&[format!("cannot start xdg-open: {error}; open the link yourself")]),
    }
}
