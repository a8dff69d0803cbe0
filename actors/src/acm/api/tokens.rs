//! API tokens: `codeco-api.<role>.<32 random bytes>`. The hub keeps only their hashes.
//!
//! A token has 256 random bits, so a plain SHA-256 hash is enough to prevent guessing. The role in the
//! token's text is only a hint for users; the role in the hub's file is the one that is enforced.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError, RwLock};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use codeco_protocol::gossip::ApiTokenFact;
use codeco_protocol::ids::MemberId;
use codeco_transport::identity::{FileError, read_private, write_private};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use subtle::{Choice, ConditionallySelectable, ConstantTimeEq};

use super::guard::ApiRole;

/// Maximum number of tokens of one hub.
pub const TOKENS_MAX: usize = 256;
/// Maximum number of hubs whose tokens a node stores.
const HUBS_MAX: usize = 16;
/// Version of the file format. A newer version is refused, so that an older program never drops unknown
/// fields.
const FORMAT: u32 = 1;
/// Largest file read, in bytes: far more than [`TOKENS_MAX`] tokens take.
const FILE_LEN_MAX: u64 = 4 << 20;
/// Maximum length of a token's name.
const NAME_LEN_MAX: usize = 63;
/// Maximum length of a presented token; every real token is shorter.
const TEXT_LEN_MAX: usize = 128;

/// Failure to create a token or to read the token file. No token was issued.
#[derive(Debug, thiserror::Error)]
pub enum ApiTokensError {
    /// The file could not be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file is not a valid token file.
    #[error("{path} is not a file of API tokens of format {FORMAT}: {detail}", path = path.display())]
    NotTokens {
        /// The file.
        path: PathBuf,
        /// Description of the problem.
        detail: String,
    },
    /// A token of this name exists.
    #[error("there is an API token {name:?} already: take another name")]
    Exists {
        /// Its name.
        name: String,
    },
    /// No token of this name exists.
    #[error("there is no API token {name:?}")]
    Unknown {
        /// The name.
        name: String,
    },
    /// The name is empty, too long or has characters other than printable ASCII.
    #[error("{name:?} cannot name an API token: expected 1 to {NAME_LEN_MAX} printable ASCII characters")]
    BadName {
        /// The name, cut to 80 characters.
        name: String,
    },
    /// This member does not issue tokens.
    #[error("API tokens are made and revoked at hubs; a node only admits those that it has heard of")]
    NotHere,
    /// The limit on the number of tokens is reached.
    #[error("there are {TOKENS_MAX} API tokens already: use one of them")]
    TooMany,
    /// The system has no randomness.
    #[error("cannot make an API token: {detail}")]
    Random {
        /// The system's error message.
        detail: String,
    },
}

/// The name and role of a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bearer {
    /// Name of the token.
    pub name: String,
    /// Role of the token.
    pub role: ApiRole,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: String,
    role: ApiRole,
    /// Hash of the whole text, base64url.
    sha256: String,
    /// The hub that issued the token. Set only on members that issue none themselves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hub: Option<MemberId>,
    // The same hash as bytes; `parse` fills it in.
    #[serde(skip)]
    hash: [u8; 32],
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Content {
    format: u32,
    tokens: Vec<Entry>,
}

/// The API tokens that a member admits: a hub's own, or on a node those of all hubs.
#[derive(Debug)]
pub struct ApiTokens {
    path: PathBuf,
    /// True if this member issues tokens; false if it receives their hashes from hubs.
    is_issuer: bool,
    entries: RwLock<Vec<Entry>>,
    /// Held while the file is written, so that checks never wait for the disk.
    writing: Mutex<()>,
}

impl ApiTokens {
    /// Reads the file at `path`. A missing file counts as empty.
    ///
    /// # Errors
    /// [`ApiTokensError::File`], also if other users may read the file; [`ApiTokensError::NotTokens`].
    pub fn open(path: &Path) -> Result<Self, ApiTokensError> {
        let entries = match read_private(path, FILE_LEN_MAX) {
            Ok(content) => parse(&content)
                .map_err(|detail| ApiTokensError::NotTokens { path: path.to_owned(), detail })?,
            Err(error) if error.is_not_found() => Vec::new(),
            Err(error) => return Err(error.into()),
        };
        Ok(Self {
            path: path.to_owned(),
            is_issuer: true,
            entries: RwLock::new(entries),
            writing: Mutex::new(()),
        })
    }

    /// Reads the file of a member that issues no tokens but admits those of hubs. The member stores their
    /// hashes so that they work while no hub is reachable.
    ///
    /// # Errors
    /// As [`ApiTokens::open`].
    pub fn open_cache(path: &Path) -> Result<Self, ApiTokensError> {
        Ok(Self { is_issuer: false, ..Self::open(path)? })
    }

    /// Returns the facts to publish about the tokens issued here.
    #[must_use]
    pub fn facts(&self) -> Vec<ApiTokenFact> {
        let fact = |entry: Entry| ApiTokenFact {
            name: entry.name,
            role: entry.role.as_str().to_owned(),
            sha256: entry.hash,
        };
        self.entries().into_iter().filter(|entry| entry.hub.is_none()).map(fact).collect()
    }

    /// Replaces the stored tokens of `hub` with `facts` and persists them. Tokens missing from the list stop
    /// working; invalid entries are skipped. A new hub is ignored if the tokens of `HUBS_MAX` hubs are
    /// already stored.
    ///
    /// # Errors
    /// [`ApiTokensError::File`]; nothing has changed then.
    pub fn set_hub_tokens(&self, hub: MemberId, facts: &[ApiTokenFact]) -> Result<(), ApiTokensError> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let before = self.entries();
        let (replaced, mut entries): (Vec<Entry>, Vec<Entry>) =
            before.iter().cloned().partition(|entry| entry.hub == Some(hub));
        // From here on, `entries` holds the tokens of the other hubs; those from `facts` are then added.
        let hubs: std::collections::BTreeSet<_> = entries.iter().map(|entry| entry.hub).collect();
        if replaced.is_empty() && hubs.len() >= HUBS_MAX {
            return Ok(());
        }
        entries.extend(facts.iter().take(TOKENS_MAX).filter_map(|fact| {
            let role = fact.role.parse().ok()?;
            let sha256 = URL_SAFE_NO_PAD.encode(fact.sha256);
            let (name, hash) = (fact.name.clone(), fact.sha256);
            is_valid_name(&name).then_some(Entry { name, role, sha256, hub: Some(hub), hash })
        }));
        // Skip the write if nothing has changed.
        let same =
            |a: &Entry, b: &Entry| (&a.name, a.role, a.hash, a.hub) == (&b.name, b.role, b.hash, b.hub);
        let was_stored = |entry: &Entry| before.iter().any(|old| same(old, entry));
        if entries.len() == before.len() && entries.iter().all(was_stored) {
            return Ok(());
        }
        self.save(entries)
    }

    /// Creates and persists a token, and returns its text. The text cannot be retrieved again.
    ///
    /// # Errors
    /// [`ApiTokensError`]; no token was made.
    pub fn create(&self, name: &str, role: ApiRole) -> Result<String, ApiTokensError> {
        self.add(name, role, false)
    }

    /// Like [`ApiTokens::create`], but replaces an existing token of this name.
    ///
    /// # Errors
    /// [`ApiTokensError`]; no token was made, and the old one still works.
    pub fn replace(&self, name: &str, role: ApiRole) -> Result<String, ApiTokensError> {
        self.add(name, role, true)
    }

    /// Revokes a token.
    ///
    /// # Errors
    /// [`ApiTokensError::Unknown`]; [`ApiTokensError::File`], and then the token still works.
    pub fn revoke(&self, name: &str) -> Result<(), ApiTokensError> {
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut entries = self.entries();
        let before = entries.len();
        entries.retain(|entry| entry.name != name);
        if entries.len() == before {
            return Err(ApiTokensError::Unknown { name: name.chars().take(80).collect() });
        }
        self.save(entries)
    }

    /// Lists the names and roles of all tokens.
    #[must_use]
    pub fn list(&self) -> Vec<Bearer> {
        self.entries().into_iter().map(|entry| Bearer { name: entry.name, role: entry.role }).collect()
    }

    /// Returns the bearer of the token `text`. Takes constant time, whichever token matches or if none does.
    #[must_use]
    pub fn check(&self, text: &str) -> Option<Bearer> {
        if text.len() > TEXT_LEN_MAX {
            return None;
        }
        let hash = hash(text);
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        // `u32::MAX` means no match: no entry has that index. The loop never exits early.
        let mut found_index = u32::MAX;
        for (index, entry) in (0..u32::MAX).zip(entries.iter()) {
            let same: Choice = entry.hash.ct_eq(&hash);
            found_index.conditional_assign(&index, same);
        }
        let entry = entries.get(usize::try_from(found_index).ok()?)?;
        Some(Bearer { name: entry.name.clone(), role: entry.role })
    }

    fn add(&self, name: &str, role: ApiRole, replace: bool) -> Result<String, ApiTokensError> {
        if !self.is_issuer {
            return Err(ApiTokensError::NotHere);
        }
        if !is_valid_name(name) {
            return Err(ApiTokensError::BadName { name: name.chars().take(80).collect() });
        }
        let _writing = self.writing.lock().unwrap_or_else(PoisonError::into_inner);
        let mut entries = self.entries();
        if replace {
            entries.retain(|entry| entry.name != name);
        }
        if entries.iter().any(|entry| entry.name == name) {
            return Err(ApiTokensError::Exists { name: name.to_owned() });
        }
        if entries.len() >= TOKENS_MAX {
            return Err(ApiTokensError::TooMany);
        }
        let mut secret = [0; 32];
        getrandom::fill(&mut secret).map_err(|e| ApiTokensError::Random { detail: e.to_string() })?;
        let text = format!("codeco-api.{role}.{}", URL_SAFE_NO_PAD.encode(secret));
        let hash = hash(&text);
        entries.push(Entry {
            name: name.to_owned(),
            role,
            sha256: URL_SAFE_NO_PAD.encode(hash),
            hub: None,
            hash,
        });
        self.save(entries)?;
        Ok(text)
    }

    fn entries(&self) -> Vec<Entry> {
        self.entries.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Writes to disk before updating memory, so that a token reported as revoked cannot work again after a
    /// crash.
    fn save(&self, tokens: Vec<Entry>) -> Result<(), ApiTokensError> {
        let content = Content { format: FORMAT, tokens };
        let text = serde_json::to_vec_pretty(&content)
            .map_err(|e| ApiTokensError::NotTokens { path: self.path.clone(), detail: e.to_string() })?;
        write_private(&self.path, &text)?;
        *self.entries.write().unwrap_or_else(PoisonError::into_inner) = content.tokens;
        Ok(())
    }
}

fn is_valid_name(name: &str) -> bool {
    !name.is_empty() && name.len() <= NAME_LEN_MAX && name.chars().all(|c| c.is_ascii_graphic())
}

fn hash(text: &str) -> [u8; 32] {
    Sha256::digest(text.as_bytes()).into()
}

/// Parses a token file and returns the number of its tokens. It exposes the private parser to tests with
/// malformed input; see [`crate::hostile`].
///
/// # Errors
/// A description of the parse error.
#[doc(hidden)]
pub fn api_tokens(content: &[u8]) -> Result<usize, String> {
    parse(content).map(|tokens| tokens.len())
}

fn parse(content: &[u8]) -> Result<Vec<Entry>, String> {
    let mut content: Content = serde_json::from_slice(content).map_err(|e| e.to_string())?;
    if content.format != FORMAT {
        return Err(format!("its format is {}", content.format));
    }
    if content.tokens.len() > TOKENS_MAX * HUBS_MAX {
        let max = TOKENS_MAX * HUBS_MAX;
        return Err(format!("it holds {} tokens, at most {max} are expected", content.tokens.len()));
    }
    for entry in &mut content.tokens {
        let bytes = URL_SAFE_NO_PAD.decode(&entry.sha256).ok().and_then(|bytes| bytes.try_into().ok());
        entry.hash = bytes.ok_or_else(|| format!("the hash of token {:?} is damaged", entry.name))?;
    }
    Ok(content.tokens)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn tokens_survive_a_restart_and_are_stored_only_as_hashes() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("api-tokens.json");
        let tokens = ApiTokens::open(&path).unwrap();
        let viewer = tokens.create("grafana", ApiRole::Viewer).unwrap();
        let admin = tokens.create("alice", ApiRole::Admin).unwrap();
        assert!(viewer.starts_with("codeco-api.viewer."), "{viewer}");
        let content = std::fs::read_to_string(&path).unwrap();
        for text in [&viewer, &admin] {
            assert!(!content.contains(text.rsplit('.').next().unwrap()), "{content}");
        }
        let reopened = ApiTokens::open(&path).unwrap();
        assert_eq!(
            reopened.check(&viewer).unwrap(),
            Bearer { name: "grafana".into(), role: ApiRole::Viewer }
        );
        assert_eq!(reopened.check(&admin).unwrap().role, ApiRole::Admin);
    }

    #[test]
    fn invalid_tokens_are_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let tokens = ApiTokens::open(&folder.path().join("t")).unwrap();
        let text = tokens.create("a", ApiRole::Viewer).unwrap();
        let long = "x".repeat(100_000);
        // Tried below: nothing, no secret, one character short, another role, far too long.
        let forged_role = text.replace("viewer", "admin");
        for wrong in ["", "codeco-api.viewer.", &text[..text.len() - 1], &forged_role, &long] {
            assert_eq!(tokens.check(wrong), None, "{wrong}");
        }
        assert!(tokens.check(&text).is_some());
    }

    #[test]
    fn token_stops_working_when_replaced_or_revoked() {
        let folder = tempfile::tempdir().unwrap();
        let tokens = ApiTokens::open(&folder.path().join("t")).unwrap();
        let old = tokens.create("dev", ApiRole::Admin).unwrap();
        assert!(matches!(tokens.create("dev", ApiRole::Admin), Err(ApiTokensError::Exists { .. })));
        let new = tokens.replace("dev", ApiRole::Admin).unwrap();
        assert!(tokens.check(&old).is_none() && tokens.check(&new).is_some());
        tokens.revoke("dev").unwrap();
        assert!(tokens.check(&new).is_none() && tokens.list().is_empty());
        assert!(matches!(tokens.revoke("dev"), Err(ApiTokensError::Unknown { .. })));
        assert!(matches!(tokens.create("a\nb", ApiRole::Admin), Err(ApiTokensError::BadName { .. })));
    }

    #[test]
    fn token_works_at_a_node_while_its_hub_publishes_it() {
        let folder = tempfile::tempdir().unwrap();
        let hub = ApiTokens::open(&folder.path().join("hub")).unwrap();
        let path = folder.path().join("node");
        let node = ApiTokens::open_cache(&path).unwrap();
        let (admin, viewer) =
            (hub.create("alice", ApiRole::Admin).unwrap(), hub.create("bob", ApiRole::Viewer).unwrap());
        assert_eq!(node.check(&admin), None, "the hub has not published it yet");
        node.set_hub_tokens(MemberId(1), &hub.facts()).unwrap();
        let node = ApiTokens::open_cache(&path).unwrap();
        assert_eq!(node.check(&admin).unwrap(), Bearer { name: "alice".into(), role: ApiRole::Admin });
        assert!(matches!(node.create("eve", ApiRole::Admin), Err(ApiTokensError::NotHere)));
        let forged_role = viewer.replace("viewer", "admin");
        assert!(node.check(&viewer).is_some() && node.check(&forged_role).is_none());
        hub.revoke("bob").unwrap();
        node.set_hub_tokens(MemberId(1), &hub.facts()).unwrap();
        // Another hub's empty list must not remove the tokens of hub 1.
        node.set_hub_tokens(MemberId(2), &[]).unwrap();
        assert!(node.check(&viewer).is_none() && node.check(&admin).is_some());
        let unknown_role = ApiTokenFact { name: "x".into(), role: "root".into(), sha256: [1; 32] };
        node.set_hub_tokens(MemberId(3), &[unknown_role]).unwrap();
        // Only Alice's token is left: the one with an unknown role was skipped.
        assert_eq!(node.list().len(), 1);
    }

    #[test]
    fn token_file_is_refused_if_damaged_or_readable_by_others() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("t");
        ApiTokens::open(&path).unwrap().create("a", ApiRole::Viewer).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o640)).unwrap();
        assert!(matches!(ApiTokens::open(&path), Err(ApiTokensError::File(_))));
        for damaged in ["", "{}", r#"{"format":2,"tokens":[]}"#] {
            write_private(&path, damaged.as_bytes()).unwrap();
            assert!(matches!(ApiTokens::open(&path), Err(ApiTokensError::NotTokens { .. })), "{damaged}");
        }
    }
}
