//! Standing tokens. A cluster has at most one open at a hub, which its lead has replaced before it is spent, so that
//! nodes can join at any time. It never founds an electorate. An operator ends the succession by revoking the token,
//! and resumes it by creating any token for that cluster.
//!
//! They are ordinary entries of the book. A file beside it names them, because 0.2.0 refuses a book with new fields.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use codeco_protocol::ids::{ClusterName, Role};
use codeco_protocol::units::WallTime;
use serde::{Deserialize, Serialize};

use super::super::ca::KeyHash;
use super::super::files::{self, FileError};
use super::super::join_token::{JoinToken, TokenId};
use super::{FILE_LEN_MAX, Invitation, TokenBook, TokenBookError, millis};

/// Number of nodes that one standing token admits.
const MEMBERS: u32 = 100;

/// The reason why a cluster gets no standing token.
#[derive(Debug, thiserror::Error)]
pub enum StandingError {
    /// An operator has revoked the last one.
    #[error("an operator has revoked it; `codeco token create --cluster {0}` lets the renewal resume")]
    Revoked(ClusterName),
    /// The book has failed.
    #[error(transparent)]
    Book(#[from] TokenBookError),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Standing {
    /// The cluster's latest token, and the hash of the authority's key that it names.
    Token {
        id: u64,
        ca: [u8; 32],
    },
    Revoked,
}

/// The standing token of each cluster.
#[derive(Debug)]
pub(super) struct StandingTokens {
    path: PathBuf,
    clusters: BTreeMap<ClusterName, Standing>,
}

impl StandingTokens {
    pub(super) fn open(book: &Path) -> Result<Self, TokenBookError> {
        let path = book.with_extension("standing");
        let clusters = match files::read_private(&path, FILE_LEN_MAX) {
            Ok(content) => serde_json::from_slice(&content)
                .map_err(|e| TokenBookError::NotABook { path: path.clone(), detail: e.to_string() })?,
            Err(e) if e.is_not_found() => BTreeMap::new(),
            Err(e) => return Err(e.into()),
        };
        Ok(Self { path, clusters })
    }

    /// Returns the latest token of each cluster.
    pub(super) fn ids(&self) -> BTreeSet<TokenId> {
        self.clusters.values().copied().filter_map(Standing::id).collect()
    }

    /// Ends the succession of the token `id`, if that is a standing one.
    pub(super) fn end(&mut self, id: TokenId) -> Result<(), FileError> {
        let Some(standing) = self.clusters.values_mut().find(|standing| standing.id() == Some(id)) else {
            return Ok(());
        };
        *standing = Standing::Revoked;
        self.save()
    }

    /// Lets the cluster of `scope` have standing tokens again.
    pub(super) fn resume(&mut self, scope: &Role) -> Result<(), FileError> {
        match scope {
            Role::Node(cluster) if self.clusters.get(cluster) == Some(&Standing::Revoked) => {
                self.clusters.remove(cluster);
                self.save()
            }
            _ => Ok(()),
        }
    }

    fn save(&self) -> Result<(), FileError> {
        let content = serde_json::to_vec(&self.clusters).map_err(|e| FileError::Io {
            action: "encode",
            path: self.path.clone(),
            source: e.into(),
        })?;
        files::write_private(&self.path, &content)
    }
}

impl Standing {
    fn id(self) -> Option<TokenId> {
        match self {
            Self::Token { id, .. } => Some(TokenId(id)),
            Self::Revoked => None,
        }
    }
}

impl TokenBook {
    /// Returns a new standing token for `cluster`, and closes its last one. Returns `None` if `held` is that one, and
    /// has more than half of its life and of its uses left.
    ///
    /// # Errors
    /// [`StandingError`].
    pub fn renew_standing(
        &mut self,
        cluster: &ClusterName,
        held: Option<TokenId>,
        ca: KeyHash,
        (now, lifetime): (WallTime, Duration),
    ) -> Result<Option<JoinToken>, StandingError> {
        match self.standing.clusters.get(cluster).copied() {
            Some(Standing::Revoked) => return Err(StandingError::Revoked(cluster.clone())),
            Some(Standing::Token { id, ca: named }) => {
                let is_good = self.entries.get(&TokenId(id)).is_some_and(|entry| {
                    entry.is_live(WallTime(now.0.saturating_add(millis(lifetime / 2))))
                        && entry.left > MEMBERS / 2
                });
                if is_good && held == Some(TokenId(id)) && named == ca.0 {
                    return Ok(None);
                }
                self.close(TokenId(id), now);
            }
            None => {}
        }
        let invitation = Invitation { members: MEMBERS, founds: false };
        let token = self.create(Role::Node(cluster.clone()), invitation, ca, (now, lifetime))?;
        self.standing.clusters.insert(cluster.clone(), Standing::Token { id: token.id.0, ca: ca.0 });
        self.standing.save().map_err(TokenBookError::from)?;
        Ok(Some(token))
    }

    /// Closes the standing token of a cluster, or of all, because a revoked member may have read it. Their leads get
    /// new ones.
    ///
    /// # Errors
    /// [`FileError`]. The tokens still stay closed until the next restart.
    pub fn close_standing(&mut self, cluster: Option<&ClusterName>, now: WallTime) -> Result<(), FileError> {
        let concerned =
            self.standing.clusters.iter().filter(|(name, _)| cluster.is_none_or(|only| only == *name));
        let ids: Vec<TokenId> = concerned.filter_map(|(_, standing)| standing.id()).collect();
        for id in &ids {
            self.close(*id, now);
        }
        if ids.is_empty() { Ok(()) } else { self.save() }
    }

    fn close(&mut self, id: TokenId, now: WallTime) {
        if let Some(entry) = self.entries.get_mut(&id).filter(|entry| entry.is_live(now)) {
            entry.used = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::TokenBookLimits;
    use super::*;

    const HOUR_MS: u64 = 3_600_000;
    const DAY: Duration = Duration::from_secs(24 * 3_600);
    const CA: KeyHash = KeyHash([1; 32]);

    fn open(folder: &Path) -> TokenBook {
        TokenBook::open(&folder.join("tokens.bin"), TokenBookLimits::default()).unwrap()
    }

    fn north() -> ClusterName {
        ClusterName::new("north").unwrap()
    }

    fn renew(book: &mut TokenBook, held: Option<&JoinToken>, hour: u64) -> Option<JoinToken> {
        book.renew_standing(&north(), held.map(|token| token.id), CA, (WallTime(hour * HOUR_MS), DAY))
            .unwrap()
    }

    #[test]
    fn standing_token_is_replaced_when_half_spent_and_only_one_is_ever_open() {
        let folder = tempfile::tempdir().unwrap();
        let first = renew(&mut open(folder.path()), None, 0).unwrap();
        let mut book = open(folder.path());
        assert_eq!(renew(&mut book, Some(&first), 11), None);
        let second = renew(&mut book, Some(&first), 13).unwrap();
        // The answer was lost, so the lead still holds the first.
        let third = renew(&mut book, Some(&first), 13).unwrap();
        let now = WallTime(13 * HOUR_MS);
        assert_eq!(book.live(now).map(|(id, ..)| id).collect::<Vec<_>>(), [third.id]);
        assert!(book.redeem(second.id, &second.secret, CA, now).is_err());
        for key in 0..50 {
            assert_eq!(renew(&mut book, Some(&third), 13), None);
            let member = book.redeem(third.id, &third.secret, KeyHash([key; 32]), now).unwrap();
            assert!(!book.is_founder(third.id, member.id));
        }
        let fourth = renew(&mut book, Some(&third), 13).unwrap();
        let after_a_year = renew(&mut book, Some(&fourth), 9_000).unwrap();
        let at = (WallTime(9_000 * HOUR_MS), DAY);
        let for_another_authority =
            book.renew_standing(&north(), Some(after_a_year.id), KeyHash([2; 32]), at);
        assert!(for_another_authority.unwrap().is_some());
    }

    #[test]
    fn standing_tokens_leave_the_room_of_other_tokens() {
        let folder = tempfile::tempdir().unwrap();
        let limits = TokenBookLimits { live_max: 1, ..TokenBookLimits::default() };
        let mut book = TokenBook::open(&folder.path().join("tokens.bin"), limits).unwrap();
        renew(&mut book, None, 0).unwrap();
        let mut create = || book.create(Role::Node(north()), Invitation::default(), CA, (WallTime(0), DAY));
        create().unwrap();
        assert!(matches!(create(), Err(TokenBookError::Full { live_max: 1 })));
    }

    #[test]
    fn revoked_member_costs_one_token_and_a_revoked_token_all_until_an_operator_makes_another() {
        let folder = tempfile::tempdir().unwrap();
        let mut book = open(folder.path());
        let now = WallTime(0);
        let first = renew(&mut book, None, 0).unwrap();
        book.close_standing(Some(&ClusterName::new("south").unwrap()), now).unwrap();
        assert_eq!(renew(&mut book, Some(&first), 0), None);
        book.close_standing(Some(&north()), now).unwrap();
        assert!(book.redeem(first.id, &first.secret, CA, now).is_err());
        let second = renew(&mut book, Some(&first), 0).unwrap();

        assert!(book.revoke(second.id, now).unwrap());
        let mut book = open(folder.path());
        let refused = book.renew_standing(&north(), None, CA, (now, DAY));
        assert!(matches!(refused, Err(StandingError::Revoked(_))), "{refused:?}");
        book.create(Role::Node(north()), Invitation::default(), CA, (now, DAY)).unwrap();
        assert!(renew(&mut book, Some(&second), 0).is_some());
    }
}
