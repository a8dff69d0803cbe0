//! API tokens: `codeco-api.<role>.<32 random bytes>`. The hub keeps only their hashes.
//!
//! A token has 256 random bits, so a plain SHA-256 hash is enough to prevent guessing. The role in the
//! token's text is only a hint for users; the role in the hub's file is the one that is enforced.

use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use codeco_protocol::api::{ApiRole, TOKEN_NAMESPACES_MAX, TokenScope};
use codeco_protocol::gossip::ApiTokenFact;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::WallTime;
use codeco_transport::identity::{FileError, TokenKey};
use parking_lot::{Mutex, RwLock};
use sha2::{Digest, Sha256};
use subtle::{Choice, ConditionallySelectable, ConstantTimeEq};

use super::token_files::{self, FORMAT};

/// Maximum number of tokens of one hub.
pub const TOKENS_MAX: usize = 256;
/// Maximum number of hubs whose tokens a node stores.
pub(super) const HUBS_MAX: usize = 16;
/// Maximum length of a token's name.
pub(super) const NAME_LEN_MAX: usize = 63;
/// Maximum length of a presented token; every real token or proof is shorter.
const TEXT_LEN_MAX: usize = 160;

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
    #[error("API tokens are made and revoked at hubs; a node only admits those that it has received")]
    NotHere,
    /// The limit on the number of tokens is reached.
    #[error("there are {TOKENS_MAX} API tokens already: revoke one")]
    TooMany,
    /// The system has no randomness.
    #[error("cannot make an API token: {detail}")]
    Random {
        /// The system's error message.
        detail: String,
    },
}

/// The name, role and limits of a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Bearer {
    /// Name of the token.
    pub name: String,
    /// Role of the token.
    pub role: ApiRole,
    /// Limits of the token.
    pub scope: TokenScope,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) bearer: Bearer,
    /// Hash of the whole text.
    pub(super) hash: [u8; 32],
    /// The public [`TokenKey`]. A token of version 0.1.0 has none until it is used at its hub.
    pub(super) key: Option<[u8; 32]>,
    /// The hub that issued the token. Set only on members that issue none themselves.
    pub(super) hub: Option<MemberId>,
}

/// The API tokens that a member admits: a hub's own, or on a node those of all hubs.
#[derive(Debug)]
pub struct ApiTokens {
    path: PathBuf,
    /// True if this member issues tokens; false if it receives their hashes from hubs.
    is_issuer: bool,
    entries: RwLock<Vec<Entry>>,
    /// Held while the files are written, so that checks never wait for the disk.
    writing: Mutex<()>,
}

impl ApiTokens {
    /// Reads the file at `path`. A missing file counts as empty.
    ///
    /// # Errors
    /// [`ApiTokensError::File`], also if other users may read the file; [`ApiTokensError::NotTokens`].
    pub fn open(path: &Path) -> Result<Self, ApiTokensError> {
        let entries = RwLock::new(token_files::read(path)?);
        Ok(Self { path: path.to_owned(), is_issuer: true, entries, writing: Mutex::new(()) })
    }

    /// Reads the file of a member that issues no tokens but admits those of hubs. The member stores their
    /// hashes so that they work while no hub is reachable.
    ///
    /// # Errors
    /// As [`ApiTokens::open`].
    pub fn open_cache(path: &Path) -> Result<Self, ApiTokensError> {
        Ok(Self { is_issuer: false, ..Self::open(path)? })
    }

    /// Returns the facts to publish about the tokens issued here. Keys come last, because earlier versions
    /// read only the first [`TOKENS_MAX`] facts.
    #[must_use]
    pub fn facts(&self) -> Vec<ApiTokenFact> {
        let entries = self.entries.read();
        let own = || entries.iter().filter(|entry| entry.hub.is_none());
        let tokens = own().map(|entry| ApiTokenFact::Token {
            name: entry.bearer.name.clone(),
            role: entry.bearer.role.to_string(),
            limits: entry.bearer.scope.clone(),
            sha256: entry.hash,
        });
        let keys = own().filter_map(|entry| {
            Some(ApiTokenFact::Key { name: entry.bearer.name.clone(), public_key: entry.key? })
        });
        tokens.chain(keys).collect()
    }

    /// Replaces the stored tokens of `hub` with `facts` and persists them. Tokens missing from the list stop
    /// working; invalid entries are skipped. A new hub is ignored if the tokens of `HUBS_MAX` hubs are
    /// already stored.
    ///
    /// # Errors
    /// [`ApiTokensError::File`]; nothing has changed then.
    pub fn set_hub_tokens(&self, hub: MemberId, facts: &[ApiTokenFact]) -> Result<(), ApiTokensError> {
        let facts = &facts[..facts.len().min(2 * TOKENS_MAX)];
        let entry = |fact: &ApiTokenFact| {
            let ApiTokenFact::Token { name, role, limits, sha256 } = fact else { return None };
            let bearer = Bearer {
                name: name.clone(),
                role: role.parse().ok()?,
                scope: (limits.namespaces.len() <= TOKEN_NAMESPACES_MAX).then(|| limits.clone())?,
            };
            let key = facts.iter().find_map(|other| match other {
                ApiTokenFact::Key { name: token, public_key } if token == name => Some(*public_key),
                _ => None,
            });
            is_valid_name(name).then_some(Entry { bearer, hash: *sha256, key, hub: Some(hub) })
        };
        self.change(|entries| {
            let hubs: std::collections::BTreeSet<_> = entries.iter().map(|entry| entry.hub).collect();
            if hubs.contains(&Some(hub)) || hubs.len() < HUBS_MAX {
                entries.retain(|entry| entry.hub != Some(hub));
                entries.extend(facts.iter().filter_map(entry).take(TOKENS_MAX));
            }
            Ok(())
        })
    }

    /// Creates and persists a token without limits, and returns its text. The text cannot be retrieved again.
    ///
    /// # Errors
    /// [`ApiTokensError`]; no token was made.
    pub fn create(&self, name: &str, role: ApiRole) -> Result<String, ApiTokensError> {
        self.add(Bearer { name: name.to_owned(), role, scope: TokenScope::default() }, |_| false)
    }

    /// Like [`ApiTokens::create`], with limits. Tokens that have expired by `now` are dropped.
    ///
    /// # Errors
    /// [`ApiTokensError`]; no token was made.
    pub fn create_for(&self, bearer: Bearer, now: WallTime) -> Result<String, ApiTokensError> {
        self.add(bearer, |other| other.scope.is_expired(now))
    }

    /// Like [`ApiTokens::create_for`], but replaces an existing token of this name.
    pub(super) fn renew(&self, bearer: Bearer, now: WallTime) -> Result<String, ApiTokensError> {
        let name = bearer.name.clone();
        self.add(bearer, |other| other.name == name || other.scope.is_expired(now))
    }

    /// Like [`ApiTokens::create`], but replaces an existing token of this name.
    ///
    /// # Errors
    /// [`ApiTokensError`]; no token was made, and the old one still works.
    pub fn replace(&self, name: &str, role: ApiRole) -> Result<String, ApiTokensError> {
        self.add(Bearer { name: name.to_owned(), role, scope: TokenScope::default() }, |other| {
            other.name == name
        })
    }

    /// Revokes a token.
    ///
    /// # Errors
    /// [`ApiTokensError::Unknown`]; [`ApiTokensError::NotHere`] or [`ApiTokensError::File`], and then the
    /// token still works.
    pub fn revoke(&self, name: &str) -> Result<(), ApiTokensError> {
        if !self.is_issuer {
            return Err(ApiTokensError::NotHere);
        }
        self.change(|entries| {
            let index = entries.iter().position(|entry| entry.bearer.name == name);
            entries.remove(
                index.ok_or_else(|| ApiTokensError::Unknown { name: name.chars().take(80).collect() })?,
            );
            Ok(())
        })
    }

    /// Records the key of the token `text`, so that nodes accept its proofs. Does nothing on a node.
    ///
    /// # Errors
    /// [`ApiTokensError::File`].
    pub fn publish_key(&self, text: &str) -> Result<(), ApiTokensError> {
        let hash = hash(text);
        self.change(|entries| {
            if let Some(entry) = entries.iter_mut().find(|entry| entry.hub.is_none() && entry.hash == hash) {
                entry.key = entry.key.or_else(|| TokenKey::of(text)?.public());
            }
            Ok(())
        })
    }

    /// Lists all tokens, expired ones included.
    #[must_use]
    pub fn list(&self) -> Vec<Bearer> {
        self.entries().into_iter().map(|entry| entry.bearer).collect()
    }

    /// Returns the bearer of a proof that was made for the member `own`.
    #[must_use]
    pub fn check_proof(&self, text: &str, own: MemberId) -> Option<Bearer> {
        let key = TokenKey::verify(Some(text).filter(|text| text.len() <= TEXT_LEN_MAX)?, own)?;
        let entries = self.entries.read();
        entries.iter().find(|entry| entry.key == Some(key)).map(|entry| entry.bearer.clone())
    }

    /// Returns the bearer of the token `text`, also if it has expired. Takes constant time, whichever token matches or if none does.
    #[must_use]
    pub fn check(&self, text: &str) -> Option<Bearer> {
        if text.len() > TEXT_LEN_MAX {
            return None;
        }
        let hash = hash(text);
        let entries = self.entries.read();
        // `u32::MAX` means no match: no entry has that index. The loop never exits early.
        let mut found_index = u32::MAX;
        for (index, entry) in (0..u32::MAX).zip(entries.iter()) {
            let same: Choice = entry.hash.ct_eq(&hash);
            found_index.conditional_assign(&index, same);
        }
        let entry = entries.get(usize::try_from(found_index).ok()?)?;
        Some(entry.bearer.clone())
    }

    /// Adds a token, and drops those that are `obsolete`.
    fn add(&self, bearer: Bearer, obsolete: impl Fn(&Bearer) -> bool) -> Result<String, ApiTokensError> {
        if !self.is_issuer {
            return Err(ApiTokensError::NotHere);
        }
        if !is_valid_name(&bearer.name) {
            return Err(ApiTokensError::BadName { name: bearer.name.chars().take(80).collect() });
        }
        let mut secret = [0; 32];
        getrandom::fill(&mut secret).map_err(|e| ApiTokensError::Random { detail: e.to_string() })?;
        let text = format!("codeco-api.{}.{}", bearer.role, URL_SAFE_NO_PAD.encode(secret));
        self.change(|entries| {
            entries.retain(|entry| !obsolete(&entry.bearer));
            if entries.iter().any(|entry| entry.bearer.name == bearer.name) {
                return Err(ApiTokensError::Exists { name: bearer.name });
            }
            if entries.len() >= TOKENS_MAX {
                return Err(ApiTokensError::TooMany);
            }
            let key = TokenKey::of(&text).and_then(|key| key.public());
            entries.push(Entry { bearer, hash: hash(&text), key, hub: None });
            Ok(())
        })?;
        Ok(text)
    }

    fn entries(&self) -> Vec<Entry> {
        self.entries.read().clone()
    }

    /// Writes to disk before updating memory, so that a token reported as revoked cannot work again after a
    /// crash.
    fn change(
        &self,
        edit: impl FnOnce(&mut Vec<Entry>) -> Result<(), ApiTokensError>,
    ) -> Result<(), ApiTokensError> {
        let _writing = self.writing.lock();
        let before = self.entries();
        let mut entries = before.clone();
        edit(&mut entries)?;
        // A stable order spares the write when a hub repeats its tokens.
        entries.sort_by_key(|entry| entry.hub);
        token_files::write(&self.path, &before, &entries)?;
        *self.entries.write() = entries;
        Ok(())
    }
}

pub(super) fn is_valid_name(name: &str) -> bool {
    !name.is_empty() && name.len() <= NAME_LEN_MAX && name.chars().all(|c| c.is_ascii_graphic())
}

fn hash(text: &str) -> [u8; 32] {
    Sha256::digest(text.as_bytes()).into()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use codeco_transport::identity::write_private;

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
            Bearer { name: "grafana".into(), role: ApiRole::Viewer, scope: TokenScope::default() }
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
        assert_eq!(
            node.check(&admin).unwrap(),
            Bearer { name: "alice".into(), role: ApiRole::Admin, scope: TokenScope::default() }
        );
        assert!(matches!(node.create("eve", ApiRole::Admin), Err(ApiTokensError::NotHere)));
        let forged_role = viewer.replace("viewer", "admin");
        assert!(node.check(&viewer).is_some() && node.check(&forged_role).is_none());
        hub.revoke("bob").unwrap();
        node.set_hub_tokens(MemberId(1), &hub.facts()).unwrap();
        // Another hub's empty list must not remove the tokens of hub 1.
        node.set_hub_tokens(MemberId(2), &[]).unwrap();
        assert!(node.check(&viewer).is_none() && node.check(&admin).is_some());
        let unknown_role = ApiTokenFact::Token {
            name: "x".into(),
            role: "root".into(),
            limits: Default::default(),
            sha256: [1; 32],
        };
        node.set_hub_tokens(MemberId(3), &[unknown_role]).unwrap();
        // Only Alice's token is left: the one with an unknown role was skipped.
        assert_eq!(node.list().len(), 1);
    }

    #[test]
    fn limits_and_keys_stay_out_of_the_file_that_earlier_versions_read() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("api-tokens.json");
        let hub = ApiTokens::open(&path).unwrap();
        let plain = hub.create("alice", ApiRole::Admin).unwrap();
        let before = std::fs::read(&path).unwrap();
        let scope = TokenScope { expires_at: Some(WallTime(100)), ..TokenScope::default() };
        let bearer = Bearer { name: "guest".into(), role: ApiRole::Viewer, scope };
        let limited = hub.create_for(bearer.clone(), WallTime(0)).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), before);
        assert!(!String::from_utf8_lossy(&before).contains("key") && hub.check(&plain).is_some());
        let hub = ApiTokens::open(&path).unwrap();
        assert_eq!(hub.check(&limited), Some(bearer.clone()));
        assert_eq!(hub.facts().len(), 4, "two tokens and their keys");
        let node = ApiTokens::open_cache(&folder.path().join("node")).unwrap();
        node.set_hub_tokens(MemberId(1), &hub.facts()).unwrap();
        assert_eq!(node.check(&limited), Some(bearer.clone()), "a node learns the limits too");
        assert!(matches!(hub.create_for(bearer.clone(), WallTime(99)), Err(ApiTokensError::Exists { .. })));
        hub.create_for(bearer, WallTime(100)).expect("the name of an expired token is free");
    }

    #[test]
    fn proof_works_at_its_member_alone_and_ends_with_its_token() {
        let folder = tempfile::tempdir().unwrap();
        let hub = ApiTokens::open(&folder.path().join("hub")).unwrap();
        let token = hub.create("alice", ApiRole::Admin).unwrap();
        // Version 0.1.0 wrote no second file, and so no key.
        std::fs::remove_file(folder.path().join("hub.scoped.json")).unwrap();
        let hub = ApiTokens::open(&folder.path().join("hub")).unwrap();
        let proof = TokenKey::of(&token).unwrap().proof_for(MemberId(7));
        let node = || {
            let path = folder.path().join("node");
            ApiTokens::open_cache(&path).unwrap().set_hub_tokens(MemberId(1), &hub.facts()).unwrap();
            ApiTokens::open_cache(&path).unwrap()
        };
        assert_eq!(node().check_proof(&proof, MemberId(7)), None, "its key is not published");
        hub.publish_key(&token).unwrap();
        assert_eq!(node().check_proof(&proof, MemberId(7)).unwrap().name, "alice");
        assert_eq!((node().check_proof(&proof, MemberId(8)), hub.check(&proof)), (None, None));
        hub.replace("alice", ApiRole::Admin).unwrap();
        assert_eq!(node().check_proof(&proof, MemberId(7)), None);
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
