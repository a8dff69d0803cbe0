//! The applications of other homes that use sources. A lost source changes no copy, and its leader reports it only
//! to that home, so only the nodes' facts tell a hub that such an application must be assessed again.

use std::collections::BTreeMap;

use codeco_fabric::peers::SharedState;
use codeco_placement::home::SourcesByCluster;
use codeco_protocol::ids::AppUid;

use super::super::views::AppSnapshot;
use crate::acm::changes::AppKey;
use crate::acm::source_feed::sources;

#[derive(Default)]
pub(super) struct SourcedApps {
    apps: BTreeMap<AppKey, AppUid>,
    known: SourcesByCluster,
}

impl SourcedApps {
    /// Follows an application from now on, if it is such a one.
    pub(super) fn enter(&mut self, shared_state: &SharedState, key: &AppKey, snapshot: &AppSnapshot) {
        if !snapshot.lacks_source_reports() {
            return self.forget(key);
        }
        if self.apps.is_empty() {
            self.known = sources(shared_state);
        }
        self.apps.insert(key.clone(), snapshot.uid);
    }

    pub(super) fn forget(&mut self, key: &AppKey) {
        if self.apps.remove(key).is_some() && self.apps.is_empty() {
            self.known.clear();
        }
    }

    /// Returns all these applications if any source has changed since the last call.
    pub(super) fn changed(&mut self, shared_state: &SharedState) -> Vec<AppUid> {
        if self.apps.is_empty() {
            return Vec::new();
        }
        let before = std::mem::replace(&mut self.known, sources(shared_state));
        if before == self.known { Vec::new() } else { self.apps.values().copied().collect() }
    }
}
