//! Earlier manifests of applications, each with its generation (version number). Only the home stores them;
//! backups hold just the current manifest, and the one for an automatic rollback (`waves/fallback.rs`).

use std::collections::{BTreeMap, VecDeque};

use codeco_protocol::ids::AppUid;
use codeco_protocol::wire::Opaque;

use super::{Home, HomeRecord};

/// Maximum number of one application's earlier manifests, as for a Deployment.
const VERSIONS_MAX: usize = 10;
/// Maximum total size of one application's earlier manifests.
const BYTES_MAX: usize = 1 << 20;

/// Each application's earlier manifests with their generations, oldest first. `Opaque` keeps them out of
/// logs, because a manifest may hold a password.
#[derive(Debug, Clone, PartialEq, Default)]
pub(super) struct History(BTreeMap<AppUid, VecDeque<(u64, Opaque)>>);

impl History {
    pub(super) fn add(&mut self, app: AppUid, generation: u64, manifest: Opaque) {
        let versions = self.0.entry(app).or_default();
        versions.push_back((generation, manifest));
        while versions.len() > VERSIONS_MAX
            || versions.iter().map(|(_, text)| text.len()).sum::<usize>() > BYTES_MAX
        {
            versions.pop_front();
        }
    }

    pub(super) fn forget(&mut self, app: AppUid) {
        self.0.remove(&app);
    }

    pub(super) fn records(&self, app: AppUid) -> impl Iterator<Item = HomeRecord> {
        let versions = self.0.get(&app).into_iter().flatten().cloned();
        versions.map(move |(generation, manifest)| HomeRecord::EarlierManifest { app, generation, manifest })
    }
}

impl Home {
    /// Returns the generation and JSON manifest of an application's recent versions, the current one last.
    pub fn versions(&self, uid: AppUid) -> impl Iterator<Item = (u64, &[u8])> {
        let earlier =
            self.history.0.get(&uid).into_iter().flatten().map(|(generation, text)| (*generation, &text[..]));
        earlier.chain(self.apps.get(&uid).map(|app| (app.generation, app.spec.manifest_json.as_bytes())))
    }
}
