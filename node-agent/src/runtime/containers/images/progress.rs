//! The progress of one pull. CRI tells none, so it is read from the content under the pull's lease: the manifest there
//! has the sizes of all layers (OCI image spec, manifest.md).

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use super::containerd::Containerd;
use super::disk::megabytes;

/// The packed bytes of an image's layers. Those that the node had before count as done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) done: u64,
    pub(super) total: u64,
}

impl Progress {
    pub(super) fn left(self) -> u64 {
        self.total.saturating_sub(self.done)
    }

    /// Returns the clause that users see.
    pub(super) fn clause(self, image: &str) -> String {
        match self.left() {
            0 => format!("unpacks {image}"),
            _ => format!("pulls {image}: {} of {}", megabytes(self.done), megabytes(self.total)),
        }
    }
}

#[derive(Deserialize)]
struct Manifest {
    layers: Vec<Layer>,
}

#[derive(Deserialize)]
struct Layer {
    digest: String,
    size: u64,
}

pub(super) struct Meter<'a> {
    containerd: &'a Containerd,
    lease: &'a str,
    /// The content that is known to be no manifest.
    examined: BTreeSet<String>,
    total: Option<u64>,
    done: u64,
    /// The sizes of the incomplete layers, by digest.
    open: BTreeMap<String, u64>,
}

impl<'a> Meter<'a> {
    pub(super) fn new(containerd: &'a Containerd, lease: &'a str) -> Self {
        Self { containerd, lease, examined: BTreeSet::new(), total: None, done: 0, open: BTreeMap::new() }
    }

    /// Returns `None` until the manifest has arrived, and if containerd does not answer.
    pub(super) async fn read(&mut self) -> Option<Progress> {
        if self.total.is_none() {
            self.open =
                self.find_manifest().await?.layers.into_iter().map(|it| (it.digest, it.size)).collect();
            self.total = Some(self.open.values().copied().fold(0, u64::saturating_add));
        }
        let downloads = self.containerd.downloads().await.ok()?;
        let mut left: u64 = 0;
        for (digest, size) in self.open.clone() {
            if self.containerd.has_content(&digest).await {
                self.open.remove(&digest);
                continue;
            }
            let download = downloads.iter().find(|download| download.name.ends_with(&digest));
            let offset = download.and_then(|download| u64::try_from(download.offset).ok()).unwrap_or(0);
            left = left.saturating_add(size.saturating_sub(offset));
        }
        let total = self.total?;
        // A layer that is just being completed is neither a download nor content.
        self.done = self.done.max(total.saturating_sub(left));
        Some(Progress { done: self.done, total })
    }

    async fn find_manifest(&mut self) -> Option<Manifest> {
        for digest in self.containerd.content_under(self.lease).await.ok()? {
            if self.examined.contains(&digest) {
                continue;
            }
            if let Ok(manifest) = serde_json::from_slice(&self.containerd.read_manifest(&digest).await.ok()?)
            {
                return Some(manifest);
            }
            self.examined.insert(digest);
        }
        None
    }
}
