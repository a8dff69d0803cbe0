//! `codeco login`: signs a person in at the fleet's identity provider, and saves a context with their token.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use codeco_hub::api::SignInView;
use codeco_hub::oidc::Provider;
use codeco_protocol::api::{codes, rfc3339};
use serde_json::Value;

use crate::client::Client;
use crate::contexts::{Context, Contexts, save_and_use};
use crate::failure::{ExitClass, Failure};
use crate::session::Session;

/// The default pause between two polls, and its growth when the provider asks for it (RFC 8628, section 3.5).
const POLL_SECONDS: u64 = 5;
/// Longest wait for the person.
const WAIT_MAX: Duration = Duration::from_secs(900);

/// Arguments of `login`.
#[derive(Debug, Args)]
pub(crate) struct LoginArgs {
    /// URL of the hub [default: that of the current context].
    #[arg(long, value_name = "https://HOST:PORT", requires = "ca")]
    server: Option<String>,
    /// File with the certificate of the fleet's authority, which is no secret.
    #[arg(long, value_name = "FILE", requires = "server")]
    ca: Option<PathBuf>,
    /// File with an ID token that you already have, as in a pipeline, or - for standard input.
    #[arg(long, value_name = "FILE")]
    id_token: Option<PathBuf>,
    /// Name of the context.
    #[arg(long, default_value = "me")]
    name: String,
}

fn failed(message: impl Into<String>) -> Failure {
    Failure::new(ExitClass::Refused, codes::SIGN_IN_FAILED, message).next("no context was changed")
}

/// Returns a text of the provider, without what could steer a terminal.
fn text_of(value: &Value) -> String {
    value.as_str().unwrap_or_default().chars().filter(|c| !c.is_control()).collect()
}

fn refusal(answer: &Value) -> Failure {
    let (code, detail) = (text_of(&answer["error"]), text_of(&answer["error_description"]));
    failed(format!("the provider gives no ID token: {code} {detail}").trim_end())
}

/// Gets an ID token by the device flow (RFC 8628), in which the browser may be on another machine.
fn ask_person(settings: &SignInView, session: &mut Session<'_>) -> Result<String, Failure> {
    let provider = Provider::discover(&settings.issuer, settings.ca.as_deref()).map_err(failed)?;
    let (client, scope) =
        (("client_id", settings.client_id.as_str()), format!("openid {}", settings.scopes.join(" ")));
    let device = provider
        .post("device_authorization_endpoint", &[client, ("scope", scope.trim_end())])
        .map_err(|why| failed(why).next("get an ID token with another tool, and pass it with --id-token"))?;
    let code = device["device_code"].as_str().ok_or_else(|| refusal(&device))?;
    let (page, user_code) = (text_of(&device["verification_uri"]), text_of(&device["user_code"]));
    writeln!(session.stderr, "Open {page} and enter the code {user_code}")?;
    let (began, mut seconds) =
        (Instant::now(), device["interval"].as_u64().unwrap_or(POLL_SECONDS).clamp(1, 60));
    let form =
        [client, ("device_code", code), ("grant_type", "urn:ietf:params:oauth:grant-type:device_code")];
    while began.elapsed() < WAIT_MAX {
        std::thread::sleep(Duration::from_secs(seconds));
        let answer = provider.post("token_endpoint", &form).map_err(failed)?;
        match (answer["id_token"].as_str(), answer["error"].as_str()) {
            (Some(token), _) => return Ok(token.to_owned()),
            (_, Some("authorization_pending")) => {}
            (_, Some("slow_down")) => seconds += POLL_SECONDS,
            _ => return Err(refusal(&answer)),
        }
    }
    Err(failed("the code was not entered within a quarter of an hour"))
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
        let settings = Client::new(&context)?.sign_in_settings().map_err(|error| {
            let is_off = error.body.code == codes::UNAUTHENTICATED.as_str();
            if is_off {
                failed("this hub offers no sign-in").next("an admin adds `signIn` to the fleet's rules")
            } else {
                error
            }
        })?;
        context.token = match &self.id_token {
            Some(file) => super::read_text(file, session)?.trim().to_owned(),
            None => ask_person(&settings, session)?,
        };
        let issued = Client::new(&context)?.sign_in()?;
        let name = context.name.clone();
        save_and_use(&session.contexts, Context { token: issued.token, members, ..context })?;
        let until = issued.scope.expires_at.map(rfc3339).unwrap_or_default();
        Ok(writeln!(
            session.stdout,
            "{} is {} until {until}; context {name} is in use",
            issued.name, issued.role
        )?)
    }
}
