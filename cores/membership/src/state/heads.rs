//! The little that is read of every view at each offer and each change of members. It lies in one sorted list,
//! because a view is large, and a walk over a hundred of them misses the processor's cache several times for each.

use codeco_protocol::gossip::MapVersion;
use codeco_protocol::ids::MemberId;

/// The summary of one view.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Head {
    /// As [`super::View::map_version`].
    pub version: MapVersion,
    /// As [`super::View::is_frugal`].
    pub is_frugal: bool,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Heads {
    members: Vec<MemberId>,
    /// In the order of `members`, and apart from them so that a search reads less.
    heads: Vec<Head>,
}

impl Heads {
    pub(super) fn get(&self, member: MemberId) -> Option<Head> {
        self.members.binary_search(&member).ok().map(|index| self.heads[index])
    }

    pub(super) fn set(&mut self, member: MemberId, head: Head) {
        match self.members.binary_search(&member) {
            Ok(index) => self.heads[index] = head,
            Err(index) => {
                self.members.insert(index, member);
                self.heads.insert(index, head);
            }
        }
    }

    pub(super) fn remove(&mut self, member: MemberId) {
        if let Ok(index) = self.members.binary_search(&member) {
            self.members.remove(index);
            self.heads.remove(index);
        }
    }
}
