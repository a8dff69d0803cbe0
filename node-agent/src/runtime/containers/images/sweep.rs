//! The actor `sweep`: removes unused images before the disk is full.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::Member;
use codeco_protocol::api::EventType;
use codeco_protocol::gossip::ReplicaFact;
use tonic::Status;

use super::catalog::{Record, service_key};
use super::disk::Disk;
use super::failure::shortened;
use super::messages::Image;
use super::pull::repository_of;
use super::{Counts, Images};
use crate::guard::sandbox::Sandbox;

/// Maximum interval between two looks at the disk, which copies fill too.
const INTERVAL_MAX: Duration = Duration::from_secs(60);

/// The occasion of a sweep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Occasion {
    /// The marks decide.
    Routine,
    /// A pull has found no room, so all unused images go.
    DiskFull,
}

impl Images {
    /// Sweeps after each change. A node without images has no timer.
    pub(super) async fn keep_room(self: Arc<Self>, member: Arc<Member>) {
        let counts = member.components.get::<Counts>();
        let interval = (self.settings.keep.to_duration() / 2).min(INTERVAL_MAX);
        loop {
            let held = self.catalog.lock().records.len();
            counts.set_held(held);
            let occasion = tokio::select! {
                () = self.disk_was_full.notified() => Occasion::DiskFull,
                () = self.catalog_changed.notified() => Occasion::Routine,
                () = tokio::time::sleep(interval), if held > 0 => Occasion::Routine,
            };
            if let Err(error) = self.sweep(&member, occasion).await {
                tracing::warn!(%error, "unused images are not removed for now");
            }
            self.save().await;
        }
    }

    async fn sweep(&self, member: &Member, occasion: Occasion) -> Result<(), String> {
        let keep = self.settings.keep;
        let now = boot_now();
        let state = self.state.clone();
        let sandboxes = tokio::task::spawn_blocking(move || Sandbox::all(&state)).await;
        let sandboxes = sandboxes.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        let in_use =
            sandboxes.into_iter().flat_map(|it| it.images.into_values()).map(|it| it.layers).collect();
        let services = services_in_cluster(member);
        let asked_for: BTreeSet<String> = self.jobs.lock().keys().map(|order| order.name.clone()).collect();
        let layer = {
            let mut catalog = self.catalog.lock();
            catalog.note_use(now, wall_now().0, &in_use);
            catalog.note_services(now, keep, &services);
            catalog.note_tries(now, &asked_for);
            catalog.records.values().find_map(|record| record.unpacked.layers.first().cloned())
        };
        let refusal = |status: Status| format!("containerd: {}", status.message());
        // A look that finds room enough does not wake containerd.
        let folder: PathBuf = match layer {
            Some(layer) => layer,
            None => self.containerd.snapshotter().await.map_err(refusal)?.folder,
        };
        let is_above = |mark: u8| {
            let disk = Disk::of(&folder).map_err(|error| format!("{}: {error}", folder.display()))?;
            Ok::<_, String>(occasion == Occasion::DiskFull || disk.used_percent() > u64::from(mark))
        };
        if !is_above(self.settings.disk_high_percent)? {
            return Ok(());
        }
        self.drop_broken_pulls().await.map_err(refusal)?;
        while is_above(self.settings.disk_low_percent)? {
            let _no_entry = self.removal.write().await;
            // Choice and removal from the record are one step, so no copy starts with the image in between. The time
            // is that of the list of copies, whose images must not seem unused after a slow removal.
            let taken = {
                let mut catalog = self.catalog.lock();
                catalog.next_to_go(now, keep).and_then(|id| catalog.records.remove_entry(&id))
            };
            let Some((id, record)) = taken else { break };
            if let Err(status) = self.remove(member, &id, &record).await {
                // The image may be half gone. Without names it is not used, and the next sweep tries again.
                self.catalog.lock().put(&id, Record { names: Default::default(), ..record });
                return Err(refusal(status));
            }
            self.catalog.lock().is_unsaved = true;
        }
        Ok(())
    }

    /// Lets go of an image, and removes it unless someone else has brought it or named it.
    async fn remove(&self, member: &Member, id: &str, record: &Record) -> Result<(), Status> {
        let is_own = self.containerd.find(id).await?.is_some_and(|found| is_only_ours(record, &found.image));
        if is_own {
            self.containerd.remove(id).await?;
        }
        self.containerd.delete_lease(&self.view_lease(id)).await?;
        if let Some(name) = record.pulled_as.first().filter(|_| is_own) {
            member.components.get::<Counts>().note_removal();
            member.events.record(NewEvent {
                kind: EventType::Normal,
                reason: "ImageRemoved",
                object_kind: "Node",
                object: member.name.clone(),
                message: format!("removed the unused image {} to make room", shortened(name)),
            });
        }
        Ok(())
    }

    /// Frees the bytes of the downloads that broke off, and that no job will go on with.
    async fn drop_broken_pulls(&self) -> Result<(), Status> {
        let prefix = self.pull_lease_prefix();
        for lease in self.containerd.leases().await? {
            let is_needed = self.jobs.lock().keys().any(|order| self.pull_lease(&order.name) == lease);
            if lease.starts_with(&prefix) && !is_needed {
                self.containerd.delete_lease(&lease).await?;
            }
        }
        Ok(())
    }
}

/// Returns `true` if all names of an image stem from this agent's pulls. Each pull adds a name with the digest.
fn is_only_ours(record: &Record, image: &Image) -> bool {
    let is_from_a_pull =
        |name: &String| record.pulled_as.iter().any(|it| repository_of(it) == repository_of(name));
    !record.pulled_as.is_empty()
        && image.repo_tags.iter().all(|tag| record.pulled_as.contains(tag))
        && image.repo_digests.iter().all(is_from_a_pull)
}

/// Returns the services with a copy on any node of the cluster. A new version may run beside the node that has the
/// images of the previous one.
fn services_in_cluster(member: &Member) -> BTreeSet<String> {
    let key =
        |it: &ReplicaFact| service_key(it.namespace.as_str(), it.app.as_str(), it.replica.service.as_str());
    let state = &member.shared_state;
    let mut services: BTreeSet<String> = state.own_view(boot_now()).replicas().map(key).collect();
    state.with_views(|views| {
        let of_cluster = views.iter().filter(|view| view.identity.cluster() == state.own.cluster());
        services.extend(of_cluster.flat_map(|view| view.replicas().map(key)));
    });
    services
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn image_that_someone_else_has_brought_or_named_is_not_ours() {
        let pulled = Record { pulled_as: ["r:5000/web@sha256:1".to_owned()].into(), ..Record::default() };
        let image = Image { repo_digests: vec!["r:5000/web@sha256:1".to_owned()], ..Image::default() };
        assert!(is_only_ours(&pulled, &image));
        assert!(!is_only_ours(&Record::default(), &Image::default()));
        assert!(!is_only_ours(&pulled, &Image { repo_tags: vec!["r:5000/web:mine".to_owned()], ..image }));
    }
}
