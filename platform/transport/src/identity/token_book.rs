//! The token book: a hub's persistent record of the join tokens that it has issued.
//!
//! A token admits a set number of members, one by default. To keep that limit across crashes, each use is
//! persisted with the key of the joining member (the *bearer*) before a certificate is issued. A bearer whose
//! answer was lost can retry with the same key within `RETRY_WINDOW` and gets the same identity.
//!
//! A token is *open*, or live, until it is used up, revoked or expired; then it is *closed*. Once it is used
//! up, only such retries succeed.
//!
//! After any member or certificate is revoked, every token that has already admitted a member is closed,
//! because the revoked member may know it.

mod standing;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use codeco_protocol::ids::{Identity, MemberId, Role};
use codeco_protocol::units::WallTime;
use serde::{Deserialize, Serialize};
use subtle::ConstantTimeEq;

use super::ca::KeyHash;
use super::files::{self, FileError};
use super::join_token::{JoinToken, TokenId, TokenSecret};
pub use standing::StandingError;
use standing::StandingTokens;

/// File format version. A newer version is refused, so that an older program never drops fields it does not
/// know. Version 1 did not record bearers; version 2 recorded one per token.
const FORMAT: u32 = 3;

/// Maximum file size in bytes. This is far more than the default [`TokenBookLimits`] produce, even if 20,000
/// members join within 15 minutes.
const FILE_LEN_MAX: u64 = 16 << 20;

/// Maximum number of members per token: the nodes of a large cluster.
pub const MEMBERS_PER_TOKEN_MAX: u32 = 5_000;

/// Time for which a bearer can retry with the same key. It is long enough for a supervisor to restart a
/// process that gave up.
const RETRY_WINDOW: Duration = Duration::from_secs(15 * 60);

/// Size limits of a [`TokenBook`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TokenBookLimits {
    /// Maximum number of open tokens, besides one standing token for each cluster. The default of 1,000 allows for
    /// installing a fleet.
    pub live_max: usize,
    /// Number of used and expired tokens retained, so that their bearers get a specific refusal. 1,000 by
    /// default. The oldest are dropped first and then count as unknown.
    pub closed_max: usize,
    /// Time for which closed tokens are retained after their expiry. A week by default.
    pub remember_for: Duration,
}

impl Default for TokenBookLimits {
    fn default() -> Self {
        Self { live_max: 1_000, closed_max: 1_000, remember_for: Duration::from_secs(7 * 24 * 3600) }
    }
}

/// Error from opening the book or adding a token. No token was issued.
#[derive(Debug, thiserror::Error)]
pub enum TokenBookError {
    /// Reading or writing the file failed.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file is not a token book.
    #[error("{path} is not a book of join tokens of format {FORMAT}: {detail}", path = path.display())]
    NotABook {
        /// The file.
        path: PathBuf,
        /// Description of the problem.
        detail: String,
    },
    /// Too many tokens are open.
    #[error("{live_max} join tokens are open, which is the limit: use them, or wait until some expire")]
    Full {
        /// The limit.
        live_max: usize,
    },
    /// The system has no randomness.
    #[error("no random bytes for a secret: {detail}")]
    Randomness {
        /// The system's error message.
        detail: String,
    },
}

/// The reason why a token is refused. Only [`RedeemError::NotRecorded`] is the issuer's fault.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RedeemError {
    /// Never issued here, or no longer retained.
    #[error("join token {id} is unknown here: create one with `codeco token create`")]
    Unknown {
        /// The token.
        id: TokenId,
    },
    /// Already used or revoked.
    #[error("join token {id} was used before, or closed: create another with `codeco token create`")]
    Used {
        /// The token.
        id: TokenId,
    },
    /// The token has expired.
    #[error("join token {id} has expired: create another with `codeco token create`")]
    Expired {
        /// The token.
        id: TokenId,
    },
    /// The secret does not match. The token stays open.
    #[error("join token {id} comes with a wrong secret: copy the token whole")]
    WrongSecret {
        /// The token.
        id: TokenId,
    },
    /// The use could not be persisted, so no certificate may be issued. The token counts as used until a
    /// restart reloads the file.
    #[error("the use of join token {id} could not be recorded: {detail}")]
    NotRecorded {
        /// The token.
        id: TokenId,
        /// Description of the failure.
        detail: String,
    },
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    secret_sha256: [u8; 32],
    scope: Role,
    expires: WallTime,
    /// Time at which the token was used up or revoked.
    used: Option<WallTime>,
    /// Number of members that it can still admit.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    left: u32,
    /// Recently admitted members.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    bearers: Vec<Bearer>,
    /// The single bearer of format version 2.
    #[serde(default, skip_serializing)]
    bearer: Option<FormerBearer>,
    /// True if the first bearer founds its cluster's electorate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    founds: bool,
    /// True if the token has admitted a member.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    begun: bool,
}

const fn one() -> u32 {
    1
}

#[allow(clippy::trivially_copy_pass_by_ref)]
const fn is_one(left: &u32) -> bool {
    *left == 1
}

/// A member admitted with a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Bearer {
    key_sha256: [u8; 32],
    member: MemberId,
    at: WallTime,
    /// True if this member founds its cluster's electorate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    founds: bool,
}

/// A bearer as format version 2 stored it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct FormerBearer {
    key_sha256: [u8; 32],
    member: MemberId,
}

/// Options of a join token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Invitation {
    /// Number of members that the token admits, at most [`MEMBERS_PER_TOKEN_MAX`].
    pub members: u32,
    /// True if the first member founds its cluster's electorate.
    pub founds: bool,
}

impl Default for Invitation {
    fn default() -> Self {
        Self { members: 1, founds: false }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct BookFile {
    format: u32,
    tokens: BTreeMap<String, Entry>,
}

/// All tokens that an issuer has created, with the hashes of their secrets. Single writer; the file is
/// rewritten atomically.
#[derive(Debug)]
pub struct TokenBook {
    path: PathBuf,
    limits: TokenBookLimits,
    entries: BTreeMap<TokenId, Entry>,
    standing: StandingTokens,
}

impl TokenBook {
    /// Opens the book at `path`; an absent file is an empty book.
    ///
    /// # Errors
    /// [`TokenBookError::File`] or [`TokenBookError::NotABook`].
    pub fn open(path: &Path, limits: TokenBookLimits) -> Result<Self, TokenBookError> {
        let entries = match files::read_private(path, FILE_LEN_MAX) {
            Ok(content) => parse(&content)
                .map_err(|detail| TokenBookError::NotABook { path: path.to_owned(), detail })?,
            Err(e) if e.is_not_found() => BTreeMap::new(),
            Err(e) => return Err(e.into()),
        };
        Ok(Self { path: path.to_owned(), limits, entries, standing: StandingTokens::open(path)? })
    }

    /// Fuzzing entry point: parses the content of a book file and returns the number of tokens.
    pub(crate) fn count_tokens(content: &[u8]) -> Result<usize, String> {
        parse(content).map(|entries| entries.len())
    }

    /// Creates a token for the role `scope`, valid for `lifetime` from `now`. It is on disk when this
    /// returns.
    ///
    /// # Errors
    /// [`TokenBookError::Full`], [`TokenBookError::File`] or [`TokenBookError::Randomness`].
    pub fn create(
        &mut self,
        scope: Role,
        invitation: Invitation,
        ca: KeyHash,
        (now, lifetime): (WallTime, Duration),
    ) -> Result<JoinToken, TokenBookError> {
        let no_randomness = |e: getrandom::Error| TokenBookError::Randomness { detail: e.to_string() };
        self.prune(now);
        // Standing tokens never leave by themselves, so in a large fleet they would take the room of all others.
        let standing = self.standing.ids();
        let live = self.live(now).filter(|(open, ..)| !standing.contains(open)).count();
        if live >= self.limits.live_max {
            return Err(TokenBookError::Full { live_max: self.limits.live_max });
        }
        let id = TokenId(getrandom::u64().map_err(no_randomness)?);
        let secret = TokenSecret::random().map_err(no_randomness)?;
        let expires = WallTime(now.0.saturating_add(millis(lifetime)));
        let entry = Entry {
            secret_sha256: secret.hash(),
            scope: scope.clone(),
            expires,
            used: None,
            left: invitation.members.clamp(1, MEMBERS_PER_TOKEN_MAX),
            bearers: Vec::new(),
            bearer: None,
            founds: invitation.founds,
            begun: false,
        };
        // `displaced` is set only if the random id collides; a failed save restores it.
        let displaced = self.entries.insert(id, entry);
        if let Err(e) = self.save() {
            self.entries.remove(&id);
            self.entries.extend(displaced.map(|entry| (id, entry)));
            return Err(e.into());
        }
        self.standing.resume(&scope)?;
        Ok(JoinToken { id, secret, ca, scope, expires })
    }

    /// Redeems a token for the holder of `key` and returns its new identity. The use is on disk when this
    /// returns `Ok`. A retry with the same key within 15 minutes, and before the token expires, returns the
    /// same identity.
    ///
    /// # Errors
    /// [`RedeemError`]. An unknown token or a wrong secret changes nothing.
    pub fn redeem(
        &mut self,
        id: TokenId,
        secret: &TokenSecret,
        key: KeyHash,
        now: WallTime,
    ) -> Result<Identity, RedeemError> {
        self.prune(now);
        let Some(entry) = self.entries.get_mut(&id) else { return Err(RedeemError::Unknown { id }) };
        // Check the secret first, so that a caller without it learns nothing about the token's state.
        if !bool::from(entry.secret_sha256.ct_eq(&secret.hash())) {
            return Err(RedeemError::WrongSecret { id });
        }
        // A known key is a retry, which is allowed even if the token is used up.
        let retrying_member =
            entry.bearers.iter().find(|bearer| bearer.key_sha256 == key.0).map(|bearer| bearer.member);
        if entry.used.is_some() && retrying_member.is_none() {
            return Err(RedeemError::Used { id });
        }
        if now >= entry.expires {
            return Err(RedeemError::Expired { id });
        }
        let role = entry.scope.clone();
        if let Some(member) = retrying_member {
            return Ok(Identity { role, id: member });
        }
        let member = MemberId::random();
        entry.left = entry.left.saturating_sub(1);
        if entry.left == 0 {
            entry.used = Some(now);
        }
        // Only the first bearer founds the electorate: two founders would each follow their own lead.
        let founds = !std::mem::replace(&mut entry.begun, true) && entry.founds;
        entry.bearers.push(Bearer { key_sha256: key.0, member, at: now, founds });
        match self.save() {
            Ok(()) => Ok(Identity { role, id: member }),
            Err(e) => {
                if let Some(entry) = self.entries.get_mut(&id) {
                    entry.bearers.retain(|bearer| bearer.member != member);
                }
                Err(RedeemError::NotRecorded { id, detail: e.to_string() })
            }
        }
    }

    /// Returns `true` if `member`, recently admitted with this token, founds its cluster's electorate.
    #[must_use]
    pub fn is_founder(&self, id: TokenId, member: MemberId) -> bool {
        let bearers = self.entries.get(&id).map_or_default(|entry| entry.bearers.as_slice());
        bearers.iter().any(|bearer| bearer.member == member && bearer.founds)
    }

    /// Closes an open token, as if it had been used. Returns `true` if it was open. A standing token gets no
    /// successor.
    ///
    /// # Errors
    /// [`FileError`] if the change could not be persisted. The token still stays closed until the next
    /// restart.
    pub fn revoke(&mut self, id: TokenId, now: WallTime) -> Result<bool, FileError> {
        match self.entries.get_mut(&id) {
            Some(entry) if entry.is_live(now) => entry.used = Some(now),
            _ => return Ok(false),
        }
        self.standing.end(id)?;
        self.save().map(|()| true)
    }

    /// Closes every token that has admitted a member, and forgets its bearers. Called after a revocation, so
    /// that the revoked member cannot get a new certificate. On disk when this returns `Ok`.
    ///
    /// # Errors
    /// [`FileError`]. The tokens still stay closed until the next restart.
    pub fn forget_bearers(&mut self, now: WallTime) -> Result<(), FileError> {
        let mut has_changed = false;
        for entry in self.entries.values_mut().filter(|entry| entry.begun) {
            has_changed |= !entry.bearers.is_empty() || entry.used.is_none();
            entry.bearers.clear();
            entry.used.get_or_insert(now);
        }
        if has_changed { self.save() } else { Ok(()) }
    }

    /// Returns the id, role and expiry of each open token.
    pub fn live(&self, now: WallTime) -> impl Iterator<Item = (TokenId, &Role, WallTime)> {
        self.entries
            .iter()
            .filter(move |(_, entry)| entry.is_live(now))
            .map(|(id, entry)| (*id, &entry.scope, entry.expires))
    }

    /// Drops bearers past `RETRY_WINDOW`, and closed tokens that are too old or over the limit. Persisted
    /// with the next change.
    fn prune(&mut self, now: WallTime) {
        let retention = millis(self.limits.remember_for);
        for entry in self.entries.values_mut() {
            entry.bearers.retain(|bearer| now.0 < bearer.at.0.saturating_add(millis(RETRY_WINDOW)));
        }
        self.entries
            .retain(|_, entry| entry.is_live(now) || entry.closed_at().0.saturating_add(retention) > now.0);
        let mut closed: Vec<(WallTime, TokenId)> = self
            .entries
            .iter()
            .filter(|(_, entry)| !entry.is_live(now))
            .map(|(id, entry)| (entry.closed_at(), *id))
            .collect();
        closed.sort_unstable();
        let surplus = closed.len().saturating_sub(self.limits.closed_max);
        for (_, id) in closed.into_iter().take(surplus) {
            self.entries.remove(&id);
        }
    }

    fn save(&self) -> Result<(), FileError> {
        let tokens = self.entries.iter().map(|(id, entry)| (id.to_string(), entry.clone())).collect();
        let content = serde_json::to_vec(&BookFile { format: FORMAT, tokens })
            .map_err(|e| FileError::Io { action: "encode", path: self.path.clone(), source: e.into() })?;
        files::write_private(&self.path, &content)
    }
}

impl Entry {
    fn is_live(&self, now: WallTime) -> bool {
        self.used.is_none() && now < self.expires
    }

    /// Migrates the entry to the current file format.
    fn migrated(mut self) -> Self {
        if let (Some(FormerBearer { key_sha256, member }), Some(at)) = (self.bearer.take(), self.used) {
            self.bearers.push(Bearer { key_sha256, member, at, founds: self.founds });
        }
        self.begun |= self.used.is_some();
        self
    }

    /// Returns the time from which retention is counted. A used token is kept at least until its expiry, so
    /// that it is not reported as unknown too early.
    fn closed_at(&self) -> WallTime {
        self.used.map_or(self.expires, |used| used.max(self.expires))
    }
}

fn millis(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

fn parse(content: &[u8]) -> Result<BTreeMap<TokenId, Entry>, String> {
    let file: BookFile = serde_json::from_slice(content).map_err(|e| e.to_string())?;
    if !(1..=FORMAT).contains(&file.format) {
        return Err(format!("it has format {}", file.format));
    }
    file.tokens
        .into_iter()
        .map(|(id, entry)| {
            Ok((id.parse().map_err(|_| format!("{id:?} is not a token id"))?, entry.migrated()))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use codeco_protocol::ids::ClusterName;

    const NOW: WallTime = WallTime(1_800_000_000_000);
    const HOUR: Duration = Duration::from_secs(3600);

    fn later(span: Duration) -> WallTime {
        WallTime(NOW.0 + millis(span))
    }

    fn north() -> Role {
        Role::Node(ClusterName::new("north").unwrap())
    }

    struct Fixture {
        _folder: tempfile::TempDir,
        path: PathBuf,
        book: TokenBook,
    }

    fn fixture(limits: TokenBookLimits) -> Fixture {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("tokens.json");
        let book = TokenBook::open(&path, limits).unwrap();
        Fixture { _folder: folder, path, book }
    }

    const KEY: KeyHash = KeyHash([7; 32]);

    /// Redeems `token` with [`KEY`] and returns the role granted.
    fn redeem(book: &mut TokenBook, token: &JoinToken, now: WallTime) -> Result<Role, RedeemError> {
        book.redeem(token.id, &token.secret, KEY, now).map(|identity| identity.role)
    }

    /// Creates a token for one node, valid for an hour. The hash of the authority's key is arbitrary.
    fn create(book: &mut TokenBook) -> JoinToken {
        book.create(north(), Invitation::default(), KeyHash([1; 32]), (NOW, HOUR)).unwrap()
    }

    #[test]
    fn token_admits_one_member_across_restarts() {
        let mut setup = fixture(TokenBookLimits::default());
        let token = create(&mut setup.book);
        // The issuer restarts twice: between creation and use, and right after the use.
        let mut book = TokenBook::open(&setup.path, TokenBookLimits::default()).unwrap();
        let first = book.redeem(token.id, &token.secret, KEY, NOW).unwrap();
        assert_eq!(first.role, north());
        let mut book = TokenBook::open(&setup.path, TokenBookLimits::default()).unwrap();
        let other = book.redeem(token.id, &token.secret, KeyHash([8; 32]), NOW);
        assert_eq!(other, Err(RedeemError::Used { id: token.id }));
        // The first answer was lost.
        assert_eq!(book.redeem(token.id, &token.secret, KEY, NOW), Ok(first), "the same member");
        let late = book.redeem(token.id, &token.secret, KEY, later(RETRY_WINDOW));
        assert_eq!(late, Err(RedeemError::Used { id: token.id }));
        let mut book = TokenBook::open(&setup.path, TokenBookLimits::default()).unwrap();
        book.forget_bearers(NOW).unwrap();
        let mut book = TokenBook::open(&setup.path, TokenBookLimits::default()).unwrap();
        let after = book.redeem(token.id, &token.secret, KEY, NOW);
        assert_eq!(after, Err(RedeemError::Used { id: token.id }), "something was revoked");
        let short = (NOW, RETRY_WINDOW / 2);
        let short = book.create(north(), Invitation::default(), KeyHash([1; 32]), short).unwrap();
        redeem(&mut book, &short, NOW).unwrap();
        assert_eq!(
            redeem(&mut book, &short, later(RETRY_WINDOW / 2)),
            Err(RedeemError::Expired { id: short.id })
        );
    }

    #[test]
    fn token_admits_its_number_of_members_and_the_first_founds() {
        let mut setup = fixture(TokenBookLimits::default());
        let invitation = Invitation { members: 3, founds: true };
        let token = setup.book.create(north(), invitation, KeyHash([1; 32]), (NOW, HOUR)).unwrap();
        // Returns the member's id, and `true` if it is the founder.
        let join = |book: &mut TokenBook, key: u8, now| {
            let member = book.redeem(token.id, &token.secret, KeyHash([key; 32]), now)?.id;
            Ok::<_, RedeemError>((member, book.is_founder(token.id, member)))
        };
        let first = join(&mut setup.book, 1, NOW).unwrap();
        let mut book = TokenBook::open(&setup.path, TokenBookLimits::default()).unwrap();
        let second = join(&mut book, 2, NOW).unwrap();
        // Only the first member founds, and the two members differ.
        assert!(first.1 && !second.1 && first.0 != second.0);
        assert_eq!(join(&mut book, 1, NOW), Ok(first), "its answer was lost: it is no further member");
        let third = join(&mut book, 3, later(RETRY_WINDOW)).unwrap();
        assert!(!third.1);
        let used = Err(RedeemError::Used { id: token.id });
        assert_eq!(join(&mut book, 4, later(RETRY_WINDOW)), used, "it was for three");
        assert_eq!(join(&mut book, 1, later(RETRY_WINDOW)), used, "too late");

        let invitation = Invitation { members: 9, founds: false };
        let token = book.create(north(), invitation, KeyHash([1; 32]), (NOW, HOUR)).unwrap();
        let unused = create(&mut book);
        redeem(&mut book, &token, NOW).unwrap();
        book.forget_bearers(NOW).unwrap();
        let other = book.redeem(token.id, &token.secret, KeyHash([8; 32]), NOW);
        assert_eq!(other, Err(RedeemError::Used { id: token.id }), "whoever was revoked may know it");
        redeem(&mut book, &unused, NOW).unwrap();
    }

    #[test]
    fn book_of_format_2_keeps_its_bearers() {
        let mut setup = fixture(TokenBookLimits::default());
        let token = create(&mut setup.book);
        let hash = serde_json::to_string(&token.secret.hash()).unwrap();
        let (scope, key) = (serde_json::to_string(&north()).unwrap(), serde_json::to_string(&KEY.0).unwrap());
        let member = serde_json::to_string(&MemberId(5)).unwrap();
        let (id, now, expires) = (token.id, NOW.0, token.expires.0);
        let old = format!(
            "{{\"format\":2,\"tokens\":{{\"{id}\":{{\"secret_sha256\":{hash},\"scope\":{scope},\"expires\":{expires},\
             \"used\":{now},\"bearer\":{{\"key_sha256\":{key},\"member\":{member}}},\"founds\":true}}}}}}"
        );
        files::write_private(&setup.path, old.as_bytes()).unwrap();
        let mut book = TokenBook::open(&setup.path, TokenBookLimits::default()).unwrap();
        let again = book.redeem(id, &token.secret, KEY, NOW).unwrap();
        assert_eq!(again.id, MemberId(5));
        assert!(book.is_founder(id, again.id));
        let other = book.redeem(id, &token.secret, KeyHash([8; 32]), NOW);
        assert_eq!(other, Err(RedeemError::Used { id }));
    }

    #[test]
    fn token_refusal_names_its_reason() {
        let mut setup = fixture(TokenBookLimits::default());
        let token = create(&mut setup.book);
        let id = token.id;
        let unknown = TokenId(id.0 ^ 1);
        let wrong = TokenSecret([0; 32]);
        let never_issued = JoinToken { id: unknown, ..token.clone() };
        let mistyped = JoinToken { secret: wrong, ..token.clone() };
        assert_eq!(redeem(&mut setup.book, &never_issued, NOW), Err(RedeemError::Unknown { id: unknown }));
        assert_eq!(redeem(&mut setup.book, &mistyped, NOW), Err(RedeemError::WrongSecret { id }));
        assert_eq!(redeem(&mut setup.book, &token, later(HOUR)), Err(RedeemError::Expired { id }));
        assert_eq!(redeem(&mut setup.book, &token, NOW), Ok(north()), "still open after all that");
    }

    #[test]
    fn token_stays_refused_after_a_failed_write() {
        let mut setup = fixture(TokenBookLimits::default());
        let token = create(&mut setup.book);
        let elsewhere = setup.path.with_file_name("gone").join("tokens.json");
        setup.book.path = elsewhere;
        let first = redeem(&mut setup.book, &token, NOW);
        assert!(matches!(first, Err(RedeemError::NotRecorded { .. })), "{first:?}");
        setup.book.path.clone_from(&setup.path);
        let second = redeem(&mut setup.book, &token, NOW);
        assert_eq!(second, Err(RedeemError::Used { id: token.id }));
    }

    #[test]
    fn book_is_bounded_and_forgets_old_closed_tokens() {
        let limits = TokenBookLimits { live_max: 3, closed_max: 2, remember_for: 10 * HOUR };
        let mut setup = fixture(limits);
        let book = &mut setup.book;
        let tokens: Vec<JoinToken> = (0..3).map(|_| create(book)).collect();
        assert!(matches!(
            book.create(north(), Invitation::default(), KeyHash([1; 32]), (NOW, HOUR)),
            Err(TokenBookError::Full { live_max: 3 })
        ));
        for (index, token) in tokens.iter().enumerate() {
            // A token is forgotten long after its expiry; all of these are closed within the hour.
            let now = WallTime(NOW.0 + index as u64);
            redeem(book, token, now).unwrap();
        }
        create(book);
        assert_eq!(book.entries.len(), 3, "two closed ones and the open one");
        assert_eq!(book.live(NOW).count(), 1);
        let now = later(11 * HOUR);
        let last = &tokens[2];
        assert_eq!(
            redeem(book, last, now),
            Err(RedeemError::Unknown { id: last.id }),
            "forgotten ten hours after it would have expired"
        );
    }

    #[test]
    fn token_revocation_is_persistent_and_idempotent() {
        let mut setup = fixture(TokenBookLimits::default());
        let token = create(&mut setup.book);
        assert!(setup.book.revoke(token.id, NOW).unwrap());
        assert!(!setup.book.revoke(token.id, NOW).unwrap());
        let mut book = TokenBook::open(&setup.path, TokenBookLimits::default()).unwrap();
        assert_eq!(redeem(&mut book, &token, NOW), Err(RedeemError::Used { id: token.id }));
    }

    #[test]
    fn book_file_holds_no_secret_and_garbage_is_refused() {
        let mut setup = fixture(TokenBookLimits::default());
        let token = create(&mut setup.book);
        let content = std::fs::read(&setup.path).unwrap();
        let secret = serde_json::to_vec(&token.secret.0).unwrap();
        assert!(!content.windows(secret.len()).any(|window| window == secret));
        for bad in [&b"{}"[..], b"", b"{\"format\":4,\"tokens\":{}}", b"{\"format\":1,\"tokens\":{\"x\":1}}"]
        {
            files::write_private(&setup.path, bad).unwrap();
            let error = TokenBook::open(&setup.path, TokenBookLimits::default()).unwrap_err();
            assert!(error.to_string().contains("tokens.json"), "{error}");
        }
    }
}
