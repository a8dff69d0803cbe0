//! Obtains the agent's first certificate by joining the fleet with a token, which is called enrolling.
//! Renewal is in the `renewal` module.

use std::time::{Duration, Instant};

use codeco_protocol::backoff::{Backoff, Retries};
use codeco_protocol::journal::JournalError;
use codeco_protocol::units::Micros;
use codeco_transport::identity::{
    Credentials, CredentialsError, JoinRefusalCode, JoinToken, KeyError, MemberKey, TrustClock,
};
use codeco_transport::{JoinConfig, JoinError, join_or_found};

use super::options::{AgentConfig, JOIN_DEADLINE};

pub(super) const KEY_FILE: &str = "member.key";
pub(super) const CERTIFICATE_FILE: &str = "member.pem";
/// Timeout of one join attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before the standing token is read again.
const STANDING_TOKEN_PAUSE: Duration = Duration::from_secs(3);

/// The reason why the agent could not obtain a certificate.
#[derive(Debug, thiserror::Error)]
pub enum EnrolError {
    /// No join token was given.
    #[error(
        "this node has no certificate yet ({0}) and was given no join token: make one with \
         `codeco token create --cluster NAME` and pass it as --join or CODECO_JOIN"
    )]
    NoToken(String),
    /// The join token could not be fetched.
    #[error(
        "this node has no certificate yet, and the hub of Open Cluster Management gives no join token: Secret {0}"
    )]
    Ocm(String),
    /// Neither the given token, if any, nor the cluster's standing token has admitted the node.
    #[error(
        "this node has no certificate yet. Its own join token: {given}. The cluster's standing token: {standing}. \
         Make one with `codeco token create --cluster NAME`, or run `codeco join`"
    )]
    NoStandingToken {
        /// The failure of the given token.
        given: String,
        /// The failure of the standing token.
        standing: String,
    },
    /// No hub address was given.
    #[error("this node has no certificate yet and was given no hub to join: pass its UDP address as --hub")]
    NoHub,
    /// The name of a hub has no address.
    #[error("this node has no certificate yet, and the hub {name} cannot be looked up: {why}")]
    HubName {
        /// The name and port.
        name: String,
        /// The resolver's error.
        why: String,
    },
    /// The private key could not be created, loaded or saved.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The stored credentials are unusable.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    /// Joining through a hub failed.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The journal of the electorate that this node founds could not be written.
    #[error("this cluster has no first voter: {0}; make another token with --founds")]
    Journal(#[from] JournalError),
    /// The journals of the state folder's previous member could not be moved aside.
    #[error("the journals of this folder's previous member cannot be set aside: {0}")]
    PreviousJournals(std::io::Error),
    /// The certificate does not belong to a node.
    #[error("the certificate in {0} is not a node's")]
    NotANode(String),
}

/// Returns the cluster of the node with this state folder, or `None` if it has not joined yet.
///
/// # Errors
/// [`EnrolError`] if its certificate is unusable.
pub fn joined_cluster(
    state: &std::path::Path,
) -> Result<Option<codeco_protocol::ids::ClusterName>, EnrolError> {
    let certificate_path = state.join(CERTIFICATE_FILE);
    if !certificate_path.exists() {
        return Ok(None);
    }
    let credentials = Credentials::load(&state.join(KEY_FILE), &certificate_path)?;
    let cluster = credentials.identity().cluster().cloned();
    cluster.map(Some).ok_or_else(|| EnrolError::NotANode(certificate_path.display().to_string()))
}

/// Loads the certificate, or joins to get one.
pub(super) async fn enrol(config: &AgentConfig, clock: &TrustClock) -> Result<Credentials, EnrolError> {
    let (key_path, certificate_path) = (config.state.join(KEY_FILE), config.state.join(CERTIFICATE_FILE));
    if certificate_path.exists() {
        let credentials = Credentials::load(&key_path, &certificate_path)?;
        if credentials.identity().cluster().is_none() {
            return Err(EnrolError::NotANode(certificate_path.display().to_string()));
        }
        return Ok(credentials);
    }
    let token = match (&config.join, &config.ocm) {
        (Some(token), _) => Some(token.clone()),
        (None, Some(hub)) => Some(super::ocm::join_token(hub).await.map_err(EnrolError::Ocm)?),
        (None, None) => None,
    };
    let key = || -> Result<MemberKey, KeyError> {
        let key = if key_path.exists() { MemberKey::load(&key_path)? } else { MemberKey::generate()? };
        key.save(&key_path)?;
        Ok(key)
    };
    // `founds` is `true` if the token makes this node the first voter of its cluster.
    let (credentials, founds) = match (token, &config.standing_token_secret) {
        (given, Some(secret)) => join_with_either(config, clock, given.as_ref(), secret, &key()?).await?,
        (Some(token), None) => join(config, clock, &token, &key()?).await?,
        (None, None) => return Err(EnrolError::NoToken(certificate_path.display().to_string())),
    };
    // The node has a new identity, so any journals in the state folder belong to a previous member.
    codeco_actors::swm::set_journals_aside(&config.state).map_err(EnrolError::PreviousJournals)?;
    if founds {
        // Found the electorate before saving the certificate: a node with a certificate never joins again, so
        // a crash in between would leave the cluster without an electorate.
        codeco_actors::swm::found_electorate(&config.state, credentials.identity().id)?;
    }
    credentials.save_certificates(&certificate_path)?;
    tracing::info!(identity = %credentials.identity(), "joined");
    Ok(credentials)
}

/// Joins with the given token, which may found the cluster, or else with the standing token in `secret`. The lead may
/// be about to write or replace that one, so it is read again until the deadline.
async fn join_with_either(
    config: &AgentConfig,
    clock: &TrustClock,
    given: Option<&JoinToken>,
    secret: &str,
    key: &MemberKey,
) -> Result<(Credentials, bool), EnrolError> {
    let given_failure = match given {
        Some(token) => match join(config, clock, token, key).await {
            Ok(joined) => return Ok(joined),
            Err(error) => error.to_string(),
        },
        None => "none was given".to_owned(),
    };
    let began = Instant::now();
    loop {
        let standing = match super::standing_token::fetch(&config.kubeconfig, secret).await {
            Ok(token) if given.is_some_and(|given| given.scope != token.scope) => {
                "it is for another cluster".to_owned()
            }
            Ok(token) => match join(config, clock, &token, key).await {
                Ok(joined) => return Ok(joined),
                Err(error) => error.to_string(),
            },
            Err(why) => why,
        };
        if began.elapsed() > JOIN_DEADLINE {
            return Err(EnrolError::NoStandingToken { given: given_failure, standing });
        }
        tracing::warn!(given = given_failure, standing, "no join token admits this node yet; trying again");
        tokio::time::sleep(STANDING_TOKEN_PAUSE).await;
    }
}

/// Tries the hubs in turn until one accepts. Returns the credentials, and `true` if this node founds the
/// cluster's electorate.
///
/// A timeout is retried, and a refusal is final. The exception is a refusal as «unknown token» or
/// «unavailable» while some hub has not responded or not been asked: that hub may know the token.
async fn join(
    config: &AgentConfig,
    clock: &TrustClock,
    token: &JoinToken,
    key: &MemberKey,
) -> Result<(Credentials, bool), EnrolError> {
    let began = Instant::now();
    let mut backoff = Retries::new(Backoff { first: Micros::from_millis(100), max: Micros::from_secs(2) });
    let mut rng = fastrand::Rng::new();
    let mut last_error = None;
    let mut has_silent_hub = false;
    loop {
        let addresses = config.hubs.addresses();
        for issuer in &addresses {
            let wildcard = if issuer.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
            let Ok(bind) = wildcard.parse() else { continue };
            let join = JoinConfig {
                bind,
                issuer: *issuer,
                token: token.clone(),
                clock: clock.clone(),
                deadline: ATTEMPT_TIMEOUT,
            };
            match join_or_found(&join, key).await {
                Ok(joined) => return Ok(joined),
                Err(JoinError::Refused { refusal, .. })
                    if (has_silent_hub
                        || addresses.last() != Some(issuer)
                        || !config.hubs.unresolved().is_empty())
                        && matches!(
                            refusal.code,
                            JoinRefusalCode::UnknownToken | JoinRefusalCode::Unavailable
                        ) =>
                {
                    tracing::warn!(%issuer, %refusal, "not joined yet; trying again");
                }
                Err(error @ (JoinError::Refused { .. } | JoinError::Key(_) | JoinError::BadGrant { .. })) => {
                    return Err(error.into());
                }
                Err(error) => {
                    tracing::warn!(%issuer, %error, "not joined yet; trying again");
                    has_silent_hub = true;
                    config.hubs.on_dial_failed(*issuer);
                    last_error = Some(error);
                }
            }
        }
        if began.elapsed() > JOIN_DEADLINE {
            let unresolved =
                config.hubs.unresolved().pop().map(|(name, why)| EnrolError::HubName { name, why });
            return Err(last_error.map(EnrolError::Join).or(unresolved).unwrap_or(EnrolError::NoHub));
        }
        tokio::time::sleep(backoff.next_random_wait(&mut rng)).await;
    }
}
