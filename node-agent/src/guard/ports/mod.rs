//! Tells which copy a connection to a port of the node would reach. Processes share their node's network, so
//! the port that a probe or a channel names may be held by any program.
//!
//! The check has two gaps. Programs of one user can share a port with `SO_REUSEPORT`. And without `sock_diag`
//! or access to the holder's descriptors in /proc, the connection proceeds unchecked, with a warning in the
//! log.

mod copies;
mod listeners;

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::units::{BootTime, Micros};

use copies::Findings;
pub(crate) use copies::ProcessTree;
pub(crate) use listeners::{Listener, listeners_on, reached_at};

/// Maximum number of sockets whose holders are remembered.
const KNOWN_MAX: usize = 4_096;
/// Time after which a socket that no copy held is searched for again. A search is not atomic, and misses a
/// socket that is just passing to a new child.
const SEARCH_AGAIN_AFTER: Micros = Micros::from_secs(1);

/// The party at which a connection would end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Nothing listens.
    Nobody,
    /// A copy that is meant.
    Meant,
    /// A copy that is meant, or another copy that shares the port with it.
    Shared,
    /// Another program.
    Other,
    /// The descriptors of a copy that is meant cannot be read, and no other copy holds the socket.
    Unknown,
}

#[derive(Debug)]
enum Holder {
    /// The copy with this label.
    Copy(String),
    /// No copy was seen to hold the socket.
    Unseen { unreadable: BTreeSet<String>, until: BootTime },
}

/// The holders of listening sockets, by cookie. A socket stays with its copy, so it costs one search.
#[derive(Debug, Default)]
pub(crate) struct Holders(BTreeMap<u64, Holder>);

impl Holders {
    /// Returns `true` if [`Self::search`] must precede [`Self::reach`].
    pub(crate) fn need_search(&self, now: BootTime, listeners: &[Listener]) -> bool {
        listeners.iter().any(|listener| match self.0.get(&listener.cookie) {
            Some(Holder::Copy(_)) => false,
            Some(Holder::Unseen { until, .. }) => now >= *until,
            None => true,
        })
    }

    /// Finds the holders of `listeners`. This blocks while it reads /proc.
    pub(crate) fn search(&mut self, now: BootTime, listeners: &[Listener], tree: &ProcessTree) {
        let inodes = listeners.iter().map(|listener| listener.inode).collect();
        self.remember(now, listeners, &tree.search(&inodes));
    }

    fn remember(&mut self, now: BootTime, listeners: &[Listener], findings: &Findings) {
        if self.0.len() >= KNOWN_MAX {
            self.0.clear();
        }
        for listener in listeners {
            let holder = match findings.holders.get(&listener.inode) {
                Some(label) => Holder::Copy(label.clone()),
                None => Holder::Unseen {
                    unreadable: findings.unreadable.clone(),
                    until: now + SEARCH_AGAIN_AFTER,
                },
            };
            self.0.insert(listener.cookie, holder);
        }
    }

    /// Returns the party behind the listeners of one address. `meant` has the labels of the copies that the
    /// caller wants to reach.
    ///
    /// A program outside this node's copies may share the port with them, because the nodes of `codeco dev`
    /// are on one machine. The kernel allows that only to sockets of one user that all ask for it.
    pub(crate) fn reach(&self, listeners: &[Listener], meant: &BTreeSet<String>) -> Reach {
        let holders = || listeners.iter().filter_map(|listener| self.0.get(&listener.cookie));
        let has_meant = holders().any(|it| matches!(it, Holder::Copy(label) if meant.contains(label)));
        let has_other = holders().any(|it| matches!(it, Holder::Copy(label) if !meant.contains(label)));
        let may_be_meant = |holder: &Holder| match holder {
            Holder::Copy(_) => false,
            Holder::Unseen { unreadable, .. } => !unreadable.is_disjoint(meant),
        };
        match (has_meant, has_other) {
            (true, false) => Reach::Meant,
            (true, true) => Reach::Shared,
            (false, false) if listeners.is_empty() => Reach::Nobody,
            (false, false) if holders().any(may_be_meant) => Reach::Unknown,
            (false, _) => Reach::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn listeners(inodes: &[u32]) -> Vec<Listener> {
        let listener = |inode: &u32| Listener {
            ip: Ipv4Addr::UNSPECIFIED.into(),
            inode: *inode,
            cookie: u64::from(*inode) + 100,
        };
        inodes.iter().map(listener).collect()
    }

    /// Socket 1 is held by `staging`, socket 2 by `production`, and socket 3 by no copy that can be read.
    fn holders() -> Holders {
        let findings = Findings {
            holders: [(1, "staging".to_owned()), (2, "production".to_owned())].into(),
            unreadable: ["hidden".to_owned()].into(),
        };
        let mut holders = Holders::default();
        holders.remember(BootTime(0), &listeners(&[1, 2, 3]), &findings);
        holders
    }

    #[test]
    fn copy_is_reached_only_at_a_socket_of_its_own() {
        for (meant, inodes, expected) in [
            ("production", &[][..], Reach::Nobody),
            ("production", &[2], Reach::Meant),
            ("production", &[1], Reach::Other),
            ("production", &[3], Reach::Other),
            ("production", &[1, 2], Reach::Shared),
            ("production", &[2, 3], Reach::Meant),
            ("hidden", &[3], Reach::Unknown),
            ("hidden", &[1], Reach::Other),
        ] {
            let reach = holders().reach(&listeners(inodes), &[meant.to_owned()].into());
            assert_eq!(reach, expected, "{meant} at {inodes:?}");
        }
    }

    #[test]
    fn only_new_sockets_and_those_without_a_holder_are_searched_for_again() {
        let later = BootTime(0) + SEARCH_AGAIN_AFTER;
        assert!(!holders().need_search(BootTime(1), &listeners(&[1, 3])));
        assert!(!holders().need_search(later, &listeners(&[1])));
        assert!(holders().need_search(later, &listeners(&[3])));
        assert!(holders().need_search(BootTime(1), &listeners(&[4])));
    }
}
