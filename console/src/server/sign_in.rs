//! The ways to the key of a session: a one-time code, a token, or the device flow.
//!
//! Strangers can call all of this. So it has permits of its own, and stores nothing until the fleet has admitted a
//! token: the browser keeps the state of its device flow.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::response::Response;
use clap::ValueEnum;
use codeco_api::fleet::Filter;
use codeco_api::{DevicePoll, DeviceProgress, Done, SignInView, routes};
use codeco_protocol::api::{codes, is_private_url};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use super::reply;
use super::sessions::Digest;
use super::upstream::Credential;
use super::{Audience, Gateway, Shared, blocking, turn};
use crate::device_flow::{self, DeviceFlow, SLOW_DOWN_STEP};
use crate::failure::{ExitClass, Failure};

/// Maximum number of sign-ins that wait for the fleet or the provider.
pub(super) const SIGN_INS_MAX: usize = 3;
/// Maximum length of a token. Every real one is shorter.
const TOKEN_LEN_MAX: usize = 160;
/// Timeout of the request for the hub's provider, for which the first screen waits.
const SETTINGS_CALL_MAX: Duration = Duration::from_secs(3);
/// Timeout of a request for which the hub may call the provider.
const EXCHANGE_CALL_MAX: Duration = Duration::from_secs(30);
/// Time for which the hub's answer about its provider is kept, and the provider's metadata.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(60);
/// The same if the hub has not answered.
const SILENCE_AGE_MAX: Duration = Duration::from_secs(5);

/// A way to sign in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(super) enum Way {
    /// The code of a link.
    #[value(skip)]
    Code,
    /// An API token.
    Token,
    /// The device flow of the fleet's identity provider.
    Device,
}

/// The hub's answer about its identity provider.
#[derive(Clone)]
struct Offer {
    asked_at: Instant,
    settings: Result<Option<SignInView>, Failure>,
    /// The provider, once somebody has needed it.
    flow: Option<Arc<DeviceFlow>>,
}

/// The sign-in of a team.
pub(super) struct TeamSignIn {
    ways: Vec<Way>,
    permits: Arc<Semaphore>,
    offer: Mutex<Option<Offer>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Info {
    mode: &'static str,
    version: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<String>,
    sign_in: Vec<Way>,
}

/// The body of `POST console/session`.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Proof {
    Code(String),
    Token(String),
}

#[derive(Serialize)]
struct NewSession {
    key: String,
}

impl TeamSignIn {
    /// Allows `ways`, or all of a team if there are none.
    pub(super) fn new(ways: &[Way]) -> Self {
        let mut allowed = vec![Way::Token, Way::Device];
        allowed.retain(|way| ways.is_empty() || ways.contains(way));
        Self { ways: allowed, permits: Arc::new(Semaphore::new(SIGN_INS_MAX)), offer: Mutex::default() }
    }

    fn fresh_offer(&self) -> Option<Offer> {
        self.offer.lock().clone().filter(|offer| {
            offer.asked_at.elapsed() < if offer.settings.is_ok() { ANSWER_AGE_MAX } else { SILENCE_AGE_MAX }
        })
    }

    /// Returns the hub's answer, and asks for it if it is old. Blocks.
    fn offer(&self, shared: &Shared) -> Offer {
        self.fresh_offer().unwrap_or_else(|| {
            let hub = shared.upstream.hub_client(String::new(), SETTINGS_CALL_MAX);
            let settings = hub.and_then(|hub| device_flow::settings_of(&hub));
            self.offer.lock().insert(Offer { asked_at: Instant::now(), settings, flow: None }).clone()
        })
    }

    /// Returns the provider. Blocks.
    fn flow(&self, shared: &Shared) -> Result<Arc<DeviceFlow>, Failure> {
        let offer = self.offer(shared);
        if let Some(flow) = offer.flow {
            return Ok(flow);
        }
        let settings = offer.settings?.ok_or_else(device_flow::not_offered)?;
        let hub = shared.upstream.hub_client(String::new(), EXCHANGE_CALL_MAX)?;
        let flow = Arc::new(DeviceFlow::discover(settings, hub).map_err(in_browser)?);
        if let Some(kept) = self.offer.lock().as_mut().filter(|kept| kept.asked_at == offer.asked_at) {
            kept.flow = Some(Arc::clone(&flow));
        }
        Ok(flow)
    }
}

/// Replaces advice that is meant for the command line.
fn in_browser(failure: Failure) -> Failure {
    failure.next("try again, or sign in with a token")
}

pub(super) fn unauthenticated(shared: &Shared, message: &str) -> Failure {
    Failure::new(ExitClass::Refused, codes::UNAUTHENTICATED, message).with_status(401).next(
        match shared.audience {
            Audience::Owner { .. } => "press Enter where the console runs, and open the new link",
            Audience::Team(_) => "sign in with a valid token of this fleet",
        },
    )
}

/// Returns the team's sign-in, if it allows `way`.
fn allowing(shared: &Shared, way: Way) -> Result<&TeamSignIn, Failure> {
    match &shared.audience {
        Audience::Team(team) if team.ways.contains(&way) => Ok(team),
        _ => Err(Failure::new(
            ExitClass::Refused,
            codes::SIGN_IN_FAILED,
            "this console does not offer that sign-in",
        )),
    }
}

/// Runs a step of a team's sign-in on a blocking thread.
async fn step<T: Send + 'static>(
    shared: &Arc<Shared>,
    way: Way,
    work: impl FnOnce(&Shared, &TeamSignIn) -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    let permit = turn(&allowing(shared, way)?.permits).await?;
    let shared = Arc::clone(shared);
    blocking(move || {
        let _permit = permit;
        work(&shared, allowing(&shared, way)?)
    })
    .await
}

pub(super) async fn info(shared: &Arc<Shared>) -> Response {
    let version = env!("CARGO_PKG_VERSION");
    let Audience::Team(team) = &shared.audience else {
        let context = Some(shared.upstream.context_name());
        return reply::json(&Info { mode: "local", version, context, sign_in: vec![Way::Code] });
    };
    let offer = match team.fresh_offer() {
        Some(offer) => Some(offer),
        // The page of a person who is signed in must not wait behind strangers.
        None if team.permits.available_permits() == 0 => team.offer.lock().clone(),
        None => step(shared, Way::Device, |shared, team| Ok(team.offer(shared))).await.ok(),
    };
    let has_provider = offer.is_some_and(|offer| matches!(offer.settings, Ok(Some(_))));
    let sign_in = team.ways.iter().copied().filter(|way| *way != Way::Device || has_provider).collect();
    reply::json(&Info { mode: "team", version, context: None, sign_in })
}

pub(super) async fn begin_session(shared: &Arc<Shared>, proof: Proof) -> Result<Response, Failure> {
    let key = match (proof, &shared.audience) {
        (Proof::Code(code), Audience::Owner { codes, gateway }) if codes.lock().redeem(&code) => {
            // All sessions of the owner count as those of one token.
            shared.sessions.lock().begin(Instant::now(), Digest::of(""), Arc::clone(gateway))?
        }
        (Proof::Code(_), _) => {
            return Err(unauthenticated(shared, "the link was used already, or is too old"));
        }
        (Proof::Token(token), _) => {
            step(shared, Way::Token, move |shared, _| admit(shared, token.trim())).await?
        }
    };
    Ok(reply::json(&NewSession { key }))
}

/// Begins a session, if the fleet knows `token`. Blocks.
fn admit(shared: &Shared, token: &str) -> Result<String, Failure> {
    if !(1..=TOKEN_LEN_MAX).contains(&token.len()) || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(unauthenticated(shared, "that is not an API token"));
    }
    let gateway = Gateway::new(&shared.upstream, Credential::Token(token.to_owned()));
    // This route also makes agents accept the token's proofs, which they get in its place.
    let checked = gateway.with_client(|client| {
        let agents = client.list(&routes::LIST_ENDPOINTS.path(&[]), &Filter::default())?.items;
        if client.is_at_hub() {
            shared.upstream.note_hub(agents);
        }
        Ok(())
    });
    gateway.tend();
    match checked {
        Err(refusal) if refusal.status == Some(401) => Err(unauthenticated(shared, &refusal.body.message)),
        Err(failure) => Err(failure.next("try again when the fleet can be reached")),
        Ok(()) => shared.sessions.lock().begin(Instant::now(), Digest::of(token), gateway),
    }
}

/// Has the hub exchange an ID token for an API token, and begins a session with that. Blocks.
fn admit_person(shared: &Shared, id_token: String) -> Result<String, Failure> {
    let issued = shared.upstream.hub_client(id_token, EXCHANGE_CALL_MAX)?.sign_in()?;
    // Agents may not have heard of so new a token, and the hub has just answered.
    shared.upstream.note_hub(Vec::new());
    admit(shared, &issued.token)
}

pub(super) async fn begin_device_flow(shared: &Arc<Shared>) -> Result<Response, Failure> {
    let prompt =
        step(shared, Way::Device, |shared, team| team.flow(shared)?.begin().map_err(in_browser)).await?;
    // The page shows this address as a link.
    if !is_private_url(&prompt.verification_uri) {
        return Err(in_browser(device_flow::failed("the provider names no https:// page to sign in at")));
    }
    Ok(reply::json(&prompt))
}

pub(super) async fn poll_device_flow(shared: &Arc<Shared>, poll: DevicePoll) -> Result<Response, Failure> {
    let progress = step(shared, Way::Device, move |shared, team| {
        team.flow(shared)?.poll(&poll.flow).map_err(in_browser)
    });
    match progress.await? {
        DeviceProgress::Granted { token } => {
            let key = step(shared, Way::Device, |shared, _| admit_person(shared, token)).await?;
            return Ok(reply::json(&NewSession { key }));
        }
        // The page keeps its interval, so a late answer makes the longer pause.
        DeviceProgress::SlowDown | DeviceProgress::Unanswered { .. } => {
            tokio::time::sleep(SLOW_DOWN_STEP).await;
        }
        DeviceProgress::Pending => {}
    }
    Ok(reply::json(&Done {}))
}
