//! The members whose state has changed, so that a reader need not look at all to find them.

use std::collections::BTreeSet;

use codeco_protocol::gossip::FactKey;
use codeco_protocol::ids::MemberId;
use parking_lot::Mutex;
use tokio::sync::watch;

/// Maximum number of members that wait for the reader. Beyond it, all count as touched.
const TOUCHED_MAX: usize = 8_192;

/// The members whose liveness, readiness, cluster, scalers or copies have changed. It has one reader.
#[derive(Debug, Default)]
pub struct TouchedMembers {
    /// `None` stands for all, as before the first read.
    members: Mutex<Option<BTreeSet<MemberId>>>,
    signal: watch::Sender<u64>,
}

impl TouchedMembers {
    /// Returns `true` if the fact of this key is such a state. Measurements are not: they change at rest too.
    pub(super) fn is_state(key: &str) -> bool {
        FactKey::is_replica(key)
            || key == FactKey::Member.text_of_fields()
            || FactKey::is_app(key)
            || [
                FactKey::Member,
                FactKey::Cluster,
                FactKey::Brake,
                FactKey::Electorate,
                FactKey::Scalers,
                FactKey::Unreachable,
            ]
            .iter()
            .any(|it| it.text() == key)
    }

    /// Notes a member, and wakes the reader.
    pub fn touch(&self, member: MemberId) {
        let mut members = self.members.lock();
        if members.as_mut().is_some_and(|some| some.insert(member) && some.len() > TOUCHED_MAX) {
            *members = None;
        }
        drop(members);
        self.wake();
    }

    /// Wakes the reader.
    pub fn wake(&self) {
        self.signal.send_modify(|count| *count += 1);
    }

    /// Returns the members that were touched since the last call; `None` stands for all.
    pub fn take(&self) -> Option<BTreeSet<MemberId>> {
        self.members.lock().replace(BTreeSet::new())
    }

    /// Subscribes to the wake-ups of the reader.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.signal.subscribe()
    }
}
