//! `codeco login`: signs a person in at the fleet's identity provider, and saves a context with their token.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use codeco_api::DeviceProgress;
use codeco_protocol::api::rfc3339;

use crate::client::Client;
use crate::contexts::{Context, Contexts, save_and_use};
use crate::device_flow::{self, DeviceFlow, Pace};
use crate::failure::Failure;
use crate::session::Session;

/// Arguments of `login`.
#[derive(Debug, Args)]
pub(crate) struct LoginArgs {
    /// URL of the hub [default: that of the current context].
    #[arg(long, value_name = "https://HOST:PORT", requires = "ca")]
    server: Option<String>,
    /// File with the fleet's CA certificate, which is not secret.
    #[arg(long, value_name = "FILE", requires = "server")]
    ca: Option<PathBuf>,
    /// File with an ID token that you already have, as in a pipeline, or - for standard input.
    #[arg(long, value_name = "FILE")]
    id_token: Option<PathBuf>,
    /// Name of the context.
    #[arg(long, default_value = "me")]
    name: String,
}

/// Gets an ID token by the device flow.
fn ask_person(flow: &DeviceFlow, session: &mut Session<'_>) -> Result<String, Failure> {
    let prompt = flow.begin()?;
    writeln!(session.stderr, "Open {} and enter the code {}", prompt.verification_uri, prompt.user_code)?;
    let began = Instant::now();
    let mut pace = Pace::new(Duration::from_secs(prompt.interval_seconds));
    while began.elapsed().as_secs() < prompt.expires_in_seconds {
        std::thread::sleep(pace.pause);
        let progress = flow.poll(&prompt.flow)?;
        pace.note(&progress);
        match progress {
            DeviceProgress::Granted { token } => return Ok(token),
            DeviceProgress::Unanswered { reason } => {
                session.warn(&[format!("{reason}; asking again in {} s", pace.pause.as_secs())])?;
            }
            DeviceProgress::Pending | DeviceProgress::SlowDown => {}
        }
    }
    Err(device_flow::failed(format!("the code has expired after {} s", prompt.expires_in_seconds)))
}

impl LoginArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (server, ca, members) = match self.server.zip(self.ca) {
            Some((server, ca)) => (server, super::read_text(&ca, session)?, Vec::new()),
            None => {
                let contexts = Contexts::load(&session.contexts)?;
                let base = contexts.pick(session.context.as_deref(), &session.contexts);
                let base = base.map_err(|error| error.next("name the hub with --server and --ca"))?;
                (base.server.clone(), base.ca.clone(), base.members.clone())
            }
        };
        // Only the hub gets the ID token, so this context lists no members.
        let mut context = Context { name: self.name, server, ca, token: String::new(), members: Vec::new() };
        let hub = Client::new(&context)?;
        let settings = device_flow::settings_of(&hub)?.ok_or_else(device_flow::not_offered)?;
        context.token = match &self.id_token {
            Some(file) => super::read_text(file, session)?.trim().to_owned(),
            None => ask_person(&DeviceFlow::discover(settings, hub)?, session)?,
        };
        let issued = Client::new(&context)?.sign_in()?;
        session.warn(&issued.warnings)?;
        let name = context.name.clone();
        save_and_use(&session.contexts, Context { token: issued.token, members, ..context })?;
        let until = issued.scope.expires_at.map_or_default(rfc3339);
        Ok(writeln!(
            session.stdout,
            "{} is {} until {until}; context {name} is in use",
            issued.name, issued.role
        )?)
    }
}
