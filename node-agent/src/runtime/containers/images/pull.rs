//! One try to bring an image onto the node and into its record.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::process::Member;
use codeco_protocol::demands::architecture;
use codeco_protocol::image_pulls::{ImageFailure, PullPolicy};
use codeco_protocol::images::Reference;
use codeco_protocol::units::WallTime;
use serde_json::Value;

use super::catalog::{Record, stamps};
use super::containerd::{Found, PULL_TIME_MAX, Snapshotter, USABLE_SNAPSHOTTERS, layers_of};
use super::disk::{Disk, megabytes};
use super::failure::{Failure, shortened};
use super::logins::{self, Logins};
use super::messages::AuthConfig;
use super::progress::{Meter, Progress};
use super::{Images, Order};
use crate::guard::sandbox::UnpackedImage;

/// Interval between two readings of a pull's progress and of the disk.
const READING_INTERVAL: Duration = Duration::from_millis(250);
/// Least interval between two changes of the progress that users see. Each is a message to the cluster.
const SHOWING_INTERVAL: Duration = Duration::from_secs(1);
/// Time without a new byte after which a download is given up.
const STALL_MAX: Duration = Duration::from_secs(120);
/// Time for unpacking, which shows no progress.
const UNPACKING_MAX: Duration = Duration::from_secs(1_800);

/// The end of a try that has not failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The node had the image, and the registry may have confirmed it.
    WasThere,
    Pulled,
    /// The try has not begun, for the reason in this clause.
    Waits(String),
}

impl Images {
    /// Makes one try. The caller has the turn for the image's name.
    pub(super) async fn obtain(
        &self,
        member: &Arc<Member>,
        order: &Order,
        reference: &Reference,
    ) -> Result<Outcome, Failure> {
        let of_containerd = |status: tonic::Status| Failure::of_containerd(&status);
        let snapshotter = self.containerd.snapshotter().await.map_err(of_containerd)?;
        if !USABLE_SNAPSHOTTERS.contains(&snapshotter.name.as_str()) {
            let detail = format!("its snapshotter is {}", snapshotter.name);
            return Err(Failure::new(ImageFailure::ContainerdUnusable, detail));
        }
        let before = self.containerd.find(&order.name).await.map_err(of_containerd)?;
        let id_before = before.as_ref().map(|found| found.image.id.clone());
        match (before, order.policy) {
            (None, PullPolicy::Never) => return Err(Failure::new(ImageFailure::ImageNotOnNode, "")),
            (Some(found), PullPolicy::Never | PullPolicy::IfNotPresent) => {
                match self.enter(order, &snapshotter, found, &Outcome::WasThere).await {
                    // The tag may name a better image by now, and a pull unpacks one that was only imported.
                    Err(_) if order.policy == PullPolicy::IfNotPresent => {}
                    entered => return entered.map(|()| Outcome::WasThere),
                }
            }
            _ => {}
        }
        let logins = match logins::collect(member, &self.state, order, reference).await {
            Ok(logins) => logins,
            Err(clause) => return Ok(Outcome::Waits(clause)),
        };
        let id = self.pull(order, &snapshotter, logins).await?;
        let outcome = if id_before.as_ref() == Some(&id) { Outcome::WasThere } else { Outcome::Pulled };
        let found = self.containerd.find(&id).await.map_err(of_containerd)?;
        let found = found.ok_or_else(|| Failure::new(ImageFailure::PullFailed, "it was removed at once"))?;
        self.enter(order, &snapshotter, found, &outcome).await.map(|()| outcome)
    }

    /// Pulls with one login after the other, and returns the image's id.
    async fn pull(
        &self,
        order: &Order,
        snapshotter: &Snapshotter,
        logins: Logins,
    ) -> Result<String, Failure> {
        // The semaphore is never closed.
        let _permit = self.pull_permits.acquire().await;
        let lease = self.pull_lease(&order.name);
        let end = WallTime(wall_now().0.saturating_add(PULL_TIME_MAX.as_secs() * 1_000));
        self.containerd.create_lease(&lease, Some(end)).await.map_err(|it| Failure::of_containerd(&it))?;
        let matching = logins.matching.into_iter();
        let mut auths =
            matching.map(|it| AuthConfig { username: it.username, password: it.password }).peekable();
        let mut result = loop {
            let pull = self.containerd.pull(&order.name, auths.next(), &lease);
            let result = tokio::select! {
                result = pull => result.map_err(|status| Failure::of_pull(&order.name, &status)),
                failure = self.watch(order, snapshotter, &lease) => Err(failure),
            };
            if !result.as_ref().is_err_and(Failure::is_refusal) || auths.peek().is_none() {
                break result;
            }
        };
        let reason = result.as_ref().err().map(|failure| failure.reason);
        // The lease keeps the bytes of a download that broke off, and the next try goes on from them.
        if !matches!(reason, Some(ImageFailure::RegistryUnreachable | ImageFailure::ContainerdUnusable))
            && let Err(error) = self.containerd.delete_lease(&lease).await
        {
            tracing::warn!(%error, lease, "the lease of a pull stays until it expires");
        }
        if let Err(Failure { reason: ImageFailure::LoginDenied, detail }) = &mut result {
            *detail = match logins.problems.first() {
                Some(problem) => format!("Secret/{problem}"),
                None if order.secrets.is_empty() => "the pod spec names none".to_owned(),
                None => "it has refused each login".to_owned(),
            };
        }
        result
    }

    /// Shows the progress of a pull, and returns if the pull must end.
    async fn watch(&self, order: &Order, snapshotter: &Snapshotter, lease: &str) -> Failure {
        let mut meter = Meter::new(&self.containerd, lease);
        let mut progress: Option<Progress> = None;
        let mut advanced_at = Instant::now();
        let mut shown_at = Instant::now();
        loop {
            tokio::time::sleep(READING_INTERVAL).await;
            let reading = meter.read().await.or(progress);
            if reading != progress {
                advanced_at = Instant::now();
            }
            progress = reading;
            let left = progress.map(Progress::left);
            let patience = if left == Some(0) { UNPACKING_MAX } else { STALL_MAX };
            if advanced_at.elapsed() > patience {
                let reason = if left == Some(0) {
                    ImageFailure::PullFailed
                } else {
                    ImageFailure::RegistryUnreachable
                };
                return Failure::new(reason, format!("no progress for {} s", patience.as_secs()));
            }
            let Some(progress) = progress else { continue };
            if let Ok(disk) = Disk::of(&snapshotter.folder)
                && disk.available < disk.needed_for(progress.left())
            {
                let (needed, free) = (megabytes(disk.needed_for(progress.left())), megabytes(disk.available));
                return Failure::new(ImageFailure::DiskFull, format!("{needed} are needed and {free} free"));
            }
            if shown_at.elapsed() >= SHOWING_INTERVAL {
                shown_at = Instant::now();
                self.show_progress(&order.name, &progress.clause(&shortened(&order.image)));
            }
        }
    }

    /// Enters an image of containerd into the record. One that cannot run here gets no name, but is removed in time.
    async fn enter(
        &self,
        order: &Order,
        snapshotter: &Snapshotter,
        found: Found,
        outcome: &Outcome,
    ) -> Result<(), Failure> {
        let _no_removal = self.removal.read().await;
        let id = &found.image.id;
        let known = self.catalog.lock().records.get(id).cloned();
        let viewed = match known.filter(Record::has_its_layers) {
            Some(known) => Ok((known.unpacked, known.stamps)),
            None => self.view(snapshotter, &found).await,
        };
        let result = {
            let mut catalog = self.catalog.lock();
            let mut record = catalog.records.get(id).cloned().unwrap_or_default();
            record.needed_us = boot_now().0;
            record.used_ms = wall_now().0;
            if *outcome == Outcome::Pulled {
                record.pulled_as.insert(order.name.clone());
            }
            let result = viewed.map(|(unpacked, stamps)| {
                record.unpacked = unpacked;
                record.stamps = stamps;
                record.names.insert(order.name.clone(), shown_reference(&order.name, &found));
            });
            catalog.put(id, record);
            result
        };
        self.save().await;
        result
    }

    /// Returns an image with its layers, once they are on the disk for good, and their stamps.
    async fn view(
        &self,
        snapshotter: &Snapshotter,
        found: &Found,
    ) -> Result<(UnpackedImage, Vec<(i64, i64)>), Failure> {
        let spec = &found.info["imageSpec"];
        check_platform(spec, architecture(std::env::consts::ARCH))?;
        let unusable = |detail: String| Failure::new(ImageFailure::ContainerdUnusable, detail);
        let chain_id = found.info["chainID"].as_str().filter(|id| !id.is_empty());
        let chain_id = chain_id.ok_or_else(|| Failure::new(ImageFailure::PullFailed, "it has no layers"))?;
        let mounts =
            self.containerd.view(&snapshotter.name, &self.view_lease(&found.image.id), chain_id).await;
        let layers = layers_of(&mounts.map_err(|status| Failure::of_containerd(&status))?);
        let layers = layers.ok_or_else(|| unusable("its snapshotter does not give folders".to_owned()))?;
        let unpacked = unpacked(&spec["config"], layers.clone());
        // containerd does not sync what it unpacks, and the record must not outlast the layers.
        let synced = tokio::task::spawn_blocking(move || {
            layers
                .first()
                .map_or(Ok(()), |top| File::open(top).and_then(|it| Ok(rustix::fs::syncfs(it)?)))?;
            stamps(&layers)
        });
        let stamps = synced.await.map_err(std::io::Error::from).and_then(|stamps| stamps);
        Ok((unpacked, stamps.map_err(|error| unusable(format!("its layers cannot be opened: {error}")))?))
    }
}

/// Checks an image's configuration against the node's architecture. containerd does so only for an index, and as here
/// it accepts the 32-bit sibling (`Only` in its package `platforms`).
fn check_platform(spec: &Value, own: &str) -> Result<(), Failure> {
    let stated = |field: &str| spec[field].as_str().filter(|text| !text.is_empty());
    let system = stated("os").unwrap_or("linux");
    let built_for = stated("architecture").map_or(own, architecture);
    let fits = built_for == own || matches!((own, built_for), ("amd64", "386") | ("arm64", "arm"));
    if fits && system == "linux" {
        return Ok(());
    }
    let detail = format!("it is for {system:.16}/{built_for:.16}, and the node is linux/{own}");
    Err(Failure::new(ImageFailure::WrongArchitecture, detail))
}

/// Reads the defaults of an image (OCI image spec, config.md).
fn unpacked(config: &Value, layers: Vec<PathBuf>) -> UnpackedImage {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let texts = |field: &str| config[field].as_array().into_iter().flatten().map(text).collect();
    UnpackedImage {
        reference: String::new(),
        layers,
        entrypoint: texts("Entrypoint"),
        cmd: texts("Cmd"),
        env: texts("Env"),
        user: text(&config["User"]),
        working_dir: text(&config["WorkingDir"]),
        stop_signal: text(&config["StopSignal"]),
    }
}

/// Returns a full name with the digest that its registry has given it, if there is one.
fn shown_reference(name: &str, found: &Found) -> String {
    let digests = found.image.repo_digests.iter().filter_map(|it| it.split_once('@'));
    let mut of_name = digests.filter(|(repository, _)| *repository == repository_of(name));
    match of_name.next() {
        Some((_, digest)) if !name.contains('@') => format!("{name}@{digest}"),
        _ => name.to_owned(),
    }
}

/// Returns a full name without its tag or digest.
pub(super) fn repository_of(name: &str) -> &str {
    name.split_once('@').or_else(|| name.rsplit_once(':')).map_or(name, |(repository, _)| repository)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn image_must_be_for_linux_and_this_processor_or_its_sibling() {
        for (os, built_for, fits) in [
            ("linux", "amd64", true),
            ("linux", "386", true),
            ("", "", true),
            ("linux", "arm64", false),
            ("windows", "amd64", false),
        ] {
            let spec = json!({"os": os, "architecture": built_for});
            assert_eq!(check_platform(&spec, "amd64").is_ok(), fits, "{spec}");
        }
    }
}
