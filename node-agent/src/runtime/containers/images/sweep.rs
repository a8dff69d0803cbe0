//! The actor `sweep`: removes unused images before the disk is full.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::Member;
use codeco_protocol::api::EventType;
use codeco_protocol::units::BootTime;
use tonic::Status;

use super::catalog::{Reach, Record, Sightings, app_key, service_key};
use super::disk::Disk;
use super::failure::shortened;
use super::messages::Image;
use super::pull::repository_of;
use super::{Counts, Images};
use crate::guard::sandbox::Sandbox;

/// Maximum interval between two looks at the disk, which copies fill too.
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Time without spare images after a removal. A large one would otherwise be pulled and removed in turn.
const SPARES_PAUSE: Duration = Duration::from_hours(24);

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
        // One time serves the whole sweep, or the images of copies would seem unused after a slow removal.
        let now = boot_now();
        self.note_needs(member, now).await?;
        let folder = self.folder_of_images().await?;
        let disk = || Disk::of(&folder).map_err(|error| format!("{}: {error}", folder.display()));
        let is_above =
            |mark: u8| disk().map(|it| occasion == Occasion::DiskFull || it.used_percent() > u64::from(mark));
        if !is_above(self.settings.disk_high_percent)? {
            return Ok(());
        }
        self.drop_broken_pulls().await.map_err(|status| refusal(&status))?;
        let mut pull_lacks_room = occasion == Occasion::DiskFull;
        while is_above(self.settings.disk_low_percent)?
            && self.remove_next(member, now, Reach::Unused).await?
        {
            pull_lacks_room = false;
        }
        // An idle service loses its images last, and one for each try of the pull.
        while (pull_lacks_room || disk()?.is_nearly_full())
            && self.remove_next(member, now, Reach::Idle).await?
        {
            pull_lacks_room = false;
        }
        Ok(())
    }

    /// Fails if the disk has no room for spare images.
    pub(super) async fn check_room_for_spares(&self) -> Result<(), String> {
        if self.swept_at.lock().is_some_and(|at| at.elapsed() < SPARES_PAUSE) {
            return Err("it has had to remove images within the last day".to_owned());
        }
        let disk = Disk::of(&self.folder_of_images().await?).map_err(|error| error.to_string())?;
        let (used, mark) = (disk.used_percent(), self.settings.disk_low_percent);
        if used >= u64::from(mark) {
            return Err(format!("its disk is {used}% full, and --image-disk-low is {mark}%"));
        }
        Ok(())
    }

    /// Tells the record which images the node's copies, the services and the jobs need.
    async fn note_needs(&self, member: &Member, now: BootTime) -> Result<(), String> {
        let state = self.state.clone();
        let sandboxes = tokio::task::spawn_blocking(move || Sandbox::all(&state)).await;
        let sandboxes = sandboxes.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        let in_use =
            sandboxes.into_iter().flat_map(|it| it.images.into_values()).map(|it| it.layers).collect();
        let sightings = sightings(member, now);
        let asked_for: BTreeSet<String> = self.jobs.lock().keys().map(|order| order.name.clone()).collect();
        let mut catalog = self.catalog.lock();
        catalog.note_use(now, wall_now().0, &in_use);
        catalog.note_services(now, self.settings.keep, &sightings);
        catalog.note_tries(now, &asked_for);
        Ok(())
    }

    /// Returns a folder on the disk with the images. Any layer is one, so a look that finds room enough does not wake
    /// containerd.
    async fn folder_of_images(&self) -> Result<PathBuf, String> {
        let layer = self.catalog.lock().records.values().find_map(|it| it.unpacked.layers.first().cloned());
        match layer {
            Some(layer) => Ok(layer),
            None => {
                self.containerd.snapshotter().await.map(|it| it.folder).map_err(|status| refusal(&status))
            }
        }
    }

    /// Removes the image that is next within `reach`. Returns `false` if there is none.
    async fn remove_next(&self, member: &Member, now: BootTime, reach: Reach) -> Result<bool, String> {
        let _no_entry = self.removal.write().await;
        // Choice and removal from the record are one step, so no copy starts with the image in between.
        let taken = {
            let mut catalog = self.catalog.lock();
            catalog
                .next_to_go(now, self.settings.keep, reach)
                .and_then(|id| catalog.records.remove_entry(&id))
        };
        let Some((id, record)) = taken else { return Ok(false) };
        if let Err(status) = self.remove(member, &id, &record).await {
            // The image may be half gone, so it loses its names. It is tried again after all others, which it would
            // otherwise hold up for good.
            self.catalog.lock().put(&id, Record { names: BTreeMap::new(), used_ms: wall_now().0, ..record });
            return Err(refusal(&status));
        }
        self.catalog.lock().is_unsaved = true;
        *self.swept_at.lock() = Some(Instant::now());
        Ok(true)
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
                message: format!("removed the unused image {} to free disk space", shortened(name)),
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

fn refusal(status: &Status) -> String {
    format!("containerd: {}", status.message())
}

/// Reads the views. Copies count on any node of the cluster, because a new version may run beside the node that has the
/// images of the previous one.
fn sightings(member: &Member, now: BootTime) -> Sightings {
    let state = &member.shared_state;
    let own_view = state.own_view(now);
    let connected = state.links().keys().copied().chain([state.own.id]).collect();
    let mut sightings = Sightings { connected, ..Sightings::default() };
    state.with_views(|views| {
        for view in views.iter().chain([&own_view]) {
            if view.identity.cluster() == state.own.cluster() {
                for copy in view.replicas() {
                    let key = service_key(
                        copy.namespace.as_str(),
                        copy.app.as_str(),
                        copy.replica.service.as_str(),
                    );
                    sightings.with_copy.insert(key);
                }
            }
            // A keeper lists an application only while it has the backup.
            for app in view.apps().filter(|app| app.epoch.owner == view.identity.id) {
                sightings.homes.insert(app_key(app.namespace.as_str(), app.name.as_str()), app.epoch.owner);
            }
        }
    });
    sightings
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
