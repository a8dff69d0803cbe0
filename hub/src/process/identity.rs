//! The hub's authority, its own certificate, and its first API token.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use codeco_api::{ApiRole, ApiTokens};
use codeco_protocol::ids::{Identity, MemberId, Role};
use codeco_transport::identity::{
    Ca, Credentials, KeyError, MemberKey, Registrar, TokenBook, TokenBookLimits, TrustClock, Validity,
};
use serde::{Deserialize, Serialize};

use super::HubError;
use super::authority::Authority;
use super::options::HubConfig;

/// Name of the token made at the first start.
const ADMIN_TOKEN_NAME: &str = "bootstrap-admin";

/// API credentials of the first administrator, in the format that `codeco context import FILE` reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdminAccess {
    /// Address of the API.
    pub server: String,
    /// Certificate of the authority, PEM.
    pub ca: String,
    /// Bearer token.
    pub token: String,
}

/// File name of [`AdminAccess`] within the hub's state.
pub const ADMIN_FILE: &str = "admin.json";

fn read_from_earlier_run(path: PathBuf) -> Result<String, HubError> {
    std::fs::read_to_string(&path).map_err(|error| {
        let detail = format!("{error}; the hub writes it when it first runs");
        HubError::State { path, detail }
    })
}

/// Reads the text of [`AdminAccess`] from the state folder of a hub that has run before.
///
/// # Errors
/// [`HubError::State`].
pub fn read_access(config: &HubConfig) -> Result<String, HubError> {
    read_from_earlier_run(config.state.join(ADMIN_FILE))
}

/// Reads the authority of a hub that has run before, with its key.
///
/// # Errors
/// [`HubError::State`].
pub fn read_authority(config: &HubConfig) -> Result<String, HubError> {
    read_from_earlier_run(config.ca.join("ca.pem"))
}

/// Reads another hub's authority. It goes through a private copy, because a mounted Secret is open to the group.
fn import_authority(from: &Path, folder: &Path) -> Result<Ca, HubError> {
    let failed = |detail: String| HubError::State { path: from.to_owned(), detail };
    let copy = folder.join("imported.pem");
    let text = codeco_protocol::text::read_file(from, 64 << 10).map_err(|e| failed(e.to_string()))?;
    codeco_transport::identity::write_private(&copy, text.as_bytes()).map_err(|e| failed(e.to_string()))?;
    let ca = Ca::load(&copy);
    std::fs::remove_file(&copy).map_err(|e| failed(e.to_string()))?;
    ca.map_err(|e| failed(format!("expected the output of --print-authority: {e}")))
}

pub(super) struct HubIdentity {
    pub(super) registrar: Registrar,
    pub(super) credentials: Credentials,
    pub(super) authority: Arc<Authority>,
}

/// Loads or creates the authority, the hub's identity, and the registrar, which admits members by their join
/// tokens. The hub's own certificate is reissued at each start, and the saved one only keeps its id.
pub(super) fn establish(config: &HubConfig, clock: &TrustClock) -> Result<HubIdentity, HubError> {
    let state_error =
        |path: &Path, e: std::io::Error| HubError::State { path: path.into(), detail: e.to_string() };
    std::fs::create_dir_all(&config.ca).map_err(|e| state_error(&config.ca, e))?;
    let ca_path = config.ca.join("ca.pem");
    let ca = if ca_path.exists() {
        Ca::load(&ca_path)?
    } else {
        let ca = match &config.ca_from {
            Some(from) => import_authority(from, &config.ca)?,
            None => Ca::create(&config.trust_domain, clock.now())?,
        };
        ca.save(&ca_path)?;
        ca
    };
    let ca = Arc::new(ca);
    let book = TokenBook::open(&config.state.join("tokens.bin"), TokenBookLimits::default())?;
    let registrar = Registrar::new(Arc::clone(&ca), book, clock.clone(), config.certificate_life);
    let authority = Authority::open(config, ca, registrar.clone(), clock)?;
    let ca = authority.ca();
    let key_path = config.state.join("member.key");
    let certificate_path = config.state.join("member.pem");
    let saved =
        if certificate_path.exists() { Some(Credentials::load(&key_path, &certificate_path)?) } else { None };
    let key = if key_path.exists() { MemberKey::load(&key_path)? } else { new_key(&key_path)? };
    // The hub keeps the id in its saved certificate; at the first start it draws one.
    let id = saved.as_ref().map_or_else(MemberId::random, |credentials| credentials.identity().id);
    let credentials = issue(config, &ca, &key, &Identity { role: Role::Hub, id }, clock)?;
    match credentials.save_certificates(&certificate_path) {
        Err(error) if saved.is_some() => tracing::warn!(%error, "the hub's new certificate is not saved"),
        written => written?,
    }
    Ok(HubIdentity { registrar, credentials, authority })
}

fn new_key(path: &Path) -> Result<MemberKey, KeyError> {
    let key = MemberKey::generate()?;
    key.save(path)?;
    Ok(key)
}

fn issue(
    config: &HubConfig,
    ca: &Ca,
    key: &MemberKey,
    identity: &Identity,
    clock: &TrustClock,
) -> Result<Credentials, HubError> {
    let validity = Validity::starting(clock.now(), config.certificate_life);
    let issued = ca.issue(&key.signing_request()?, identity, validity)?;
    Ok(Credentials::new(key, &issued.der, ca.certificate())?)
}

/// Issues a fresh certificate for the hub itself.
pub(super) fn renew_own(
    config: &HubConfig,
    authority: &Authority,
    identity: &Identity,
    clock: &TrustClock,
) -> Result<Credentials, HubError> {
    let key = MemberKey::load(&config.state.join("member.key"))?;
    let credentials = issue(config, &authority.ca(), &key, identity, clock)?;
    if let Err(error) = credentials.save_certificates(&config.state.join("member.pem")) {
        tracing::warn!(%error, "the hub's new certificate is not saved");
    }
    Ok(credentials)
}

/// Creates the first administrator's token if needed, and keeps the API's address and the authorities in its
/// file up to date. Returns the file's path.
pub(super) fn ensure_admin_access(
    config: &HubConfig,
    tokens: &ApiTokens,
    ca_pem: String,
    api: std::net::SocketAddr,
) -> Result<PathBuf, HubError> {
    let path = config.state.join(ADMIN_FILE);
    let server = format!("https://{api}");
    let saved =
        std::fs::read(&path).ok().and_then(|bytes| serde_json::from_slice::<AdminAccess>(&bytes).ok());
    // Reuse the saved token only if it is still valid.
    let saved = saved.filter(|access| tokens.check(&access.token).is_some());
    if saved.as_ref().is_some_and(|access| access.server == server && access.ca == ca_pem) {
        return Ok(path);
    }
    let token = match saved {
        Some(access) => access.token,
        None => tokens.replace(ADMIN_TOKEN_NAME, ApiRole::Admin)?,
    };
    let access = AdminAccess { server, ca: ca_pem, token };
    let text = serde_json::to_vec_pretty(&access)
        .map_err(|e| HubError::State { path: path.clone(), detail: e.to_string() })?;
    codeco_transport::identity::write_private(&path, &text)
        .map_err(|e| HubError::State { path: path.clone(), detail: e.to_string() })?;
    Ok(path)
}

/// Updates the trusted authorities in the first administrator's file, which change while one authority
/// replaces another.
pub(super) fn refresh_access(config: &HubConfig, ca_pem: &str) -> Result<(), String> {
    let path = config.state.join(ADMIN_FILE);
    let bytes = std::fs::read(&path).map_err(|e| format!("{}: {e}", path.display()))?;
    let saved: AdminAccess =
        serde_json::from_slice(&bytes).map_err(|e| format!("{}: {e}", path.display()))?;
    if saved.ca == ca_pem {
        return Ok(());
    }
    let access = AdminAccess { ca: ca_pem.to_owned(), ..saved };
    let text = serde_json::to_vec_pretty(&access).map_err(|e| e.to_string())?;
    codeco_transport::identity::write_private(&path, &text).map_err(|e| e.to_string())
}
