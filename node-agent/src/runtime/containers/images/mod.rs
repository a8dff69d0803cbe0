//! The images of a node. containerd pulls and unpacks them, and the agent keeps a record of their layers.
//!
//! Nobody waits in here. [`Images::lack`] says how things stand and begins what is missing, and a caller repeats it
//! until nothing lacks. So a copy that is about to start and a lead that asks ahead are served alike.
//!
//! Nodes do not publish their images, and placement does not score them: replicas would crowd onto the first
//! node that pulled one.
//!
//! | file | concept |
//! |---|---|
//! | `catalog` | core: the record of images, and the choice of those that may go |
//! | `failure` | core: the reasons for failures, and their words |
//! | `jobs` | the actor that repeats tries |
//! | `pull`, `logins`, `progress` | one try |
//! | `sweep`, `disk` | the actor that removes images |
//! | `containerd`, `messages` | the client |
//! | `check`, `counts` | `codeco doctor`, and metrics |

mod catalog;
mod check;
mod containerd;
mod counts;
mod disk;
mod failure;
mod jobs;
mod logins;
mod messages;
mod progress;
mod pull;
mod sweep;

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use codeco_fabric::clock::boot_now;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, loop_child, subtree};
use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::ids::ReplicaId;
use codeco_protocol::image_pulls::{
    ImageFailure, ImageNeeds, ImageStock, NeededImage, PullPolicy, PullSecret,
};
use codeco_protocol::images::Reference;
use codeco_protocol::units::Micros;
use codeco_protocol::workload::Workload;
use parking_lot::Mutex;
use tokio::sync::{Notify, RwLock, Semaphore, watch};

use crate::guard::sandbox::UnpackedImage;
use catalog::{Catalog, Record, service_key};
pub use check::check_containerd;
use containerd::Containerd;
pub(crate) use counts::Counts;
use failure::{Failure, shortened};
use jobs::{Job, Stage};

/// Maximum number of concurrent pulls. containerd downloads three layers of each at a time.
const PULLS_MAX: usize = 3;
/// Maximum number of jobs. Further images wait for one to end.
const JOBS_MAX: usize = 4_096;
/// Time for which a copy waits for the confirmation of an image that is unlikely to have changed.
const CONFIRMATION_WAIT: Duration = Duration::from_secs(3);

/// The options of a node about its images.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageSettings {
    /// The socket of containerd.
    pub socket: PathBuf,
    /// Unused images go once their disk is fuller than this.
    pub disk_high_percent: u8,
    /// They go until it is no fuller than this.
    pub disk_low_percent: u8,
    /// Time for which an image stays after it was last needed.
    pub keep: Micros,
}

/// One image for one version of a service. The logins belong to it, so the failure of one application holds up no
/// other.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Order {
    /// The [`full_name`].
    name: String,
    /// The image as its user wrote it.
    image: String,
    policy: PullPolicy,
    namespace: String,
    app: String,
    service: String,
    generation: u64,
    secrets: Vec<PullSecret>,
    /// True if it is wanted only for a failover.
    is_spare: bool,
}

/// Returns the name by which containerd knows an image. A digest makes the tag meaningless.
fn full_name(reference: &Reference) -> String {
    let Reference { registry, repository, digest, .. } = reference;
    match digest {
        Some(digest) => format!("{registry}/{repository}@{digest}"),
        None => format!("{registry}/{repository}:{}", reference.tag_or_latest()),
    }
}

/// The images of this node.
#[derive(Debug)]
pub(crate) struct Images {
    state: PathBuf,
    settings: ImageSettings,
    containerd: Containerd,
    catalog: Mutex<Catalog>,
    jobs: Mutex<BTreeMap<Order, Job>>,
    /// For each full name that has jobs, the lock of the one that tries.
    turns: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>>,
    pull_permits: Semaphore,
    /// Written while an image is removed, and read while one is entered.
    removal: RwLock<()>,
    /// Held while the record is written.
    saving: Arc<tokio::sync::Mutex<()>>,
    changes: watch::Sender<()>,
    job_added: Notify,
    catalog_changed: Notify,
    disk_was_full: Notify,
    /// The time at which a sweep last removed an image.
    swept_at: Mutex<Option<Instant>>,
}

impl Images {
    /// Reads the record in the folder `state`. It does not call containerd.
    pub(crate) fn open(state: &Path, settings: &ImageSettings) -> Result<Arc<Self>, String> {
        let catalog = Catalog::read(state, boot_now()).unwrap_or_else(|error| {
            tracing::warn!(%error, "{} is unreadable, so containerd is asked for each image again", catalog::FILE);
            Catalog::default()
        });
        Ok(Arc::new(Self {
            state: state.to_owned(),
            settings: settings.clone(),
            containerd: Containerd::new(&settings.socket)?,
            catalog: Mutex::new(catalog),
            jobs: Mutex::default(),
            turns: Mutex::default(),
            pull_permits: Semaphore::new(PULLS_MAX),
            removal: RwLock::default(),
            saving: Arc::default(),
            changes: watch::Sender::default(),
            job_added: Notify::new(),
            catalog_changed: Notify::new(),
            disk_was_full: Notify::new(),
            swept_at: Mutex::default(),
        }))
    }

    /// Returns the subtree `images`, and has `codeco doctor` check containerd.
    pub(crate) fn subtree(self: &Arc<Self>, member: &Arc<Member>) -> ChildSpec {
        let settings = self.settings.clone();
        codeco_actors::acm::doctor::set_containerd_check(member, move || {
            let ImageSettings { socket, disk_high_percent, .. } = settings.clone();
            Box::pin(async move { check::check(&socket, disk_high_percent).await })
        });
        let (images, of_member) = (Arc::clone(self), Arc::clone(member));
        let pulls = loop_child("pulls", move || Arc::clone(&images).serve(Arc::clone(&of_member)));
        let (images, of_member) = (Arc::clone(self), Arc::clone(member));
        let sweep = loop_child("sweep", move || Arc::clone(&images).keep_room(Arc::clone(&of_member)));
        subtree("images", vec![pulls, sweep])
    }

    /// Subscribes to the changes of what [`Self::lack`] says.
    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// Returns `None` if a copy can start with its images, and otherwise a clause for users: a failure if there is one,
    /// or else some progress. Pulls go on only while this is repeated.
    pub(crate) fn lack(&self, replica: &ReplicaId, needs: &ImageNeeds) -> Option<String> {
        let lacks: Vec<Lack> =
            needs.images.iter().filter_map(|it| self.lack_of(replica, needs, it)).collect();
        lacks.into_iter().min().map(|(Lack::Failed(clause) | Lack::UnderWay(clause))| clause)
    }

    /// As [`Self::lack`], for images that only a failover would need. They are pulled while the disk is below its low
    /// mark, and do not count as needed, so a sweep takes them first.
    pub(crate) async fn lack_of_spare(&self, replica: &ReplicaId, mut needs: ImageNeeds) -> Option<String> {
        needs.images.retain(|needed| {
            let name = Reference::parse(&needed.image).as_ref().map_or_default(full_name);
            !self.catalog.lock().has(&name)
        });
        let first = needs.images.first()?;
        if first.policy() == PullPolicy::Never {
            return Some(Failure::new(ImageFailure::ImageNotOnNode, "").clause(&first.image));
        }
        match self.check_room_for_spares().await {
            Ok(()) => self.lack(replica, &needs),
            Err(why) => Some(format!("keeps no spare images: {why}")),
        }
    }

    /// Returns whether a copy could start here without a registry. It begins no pull.
    pub(crate) fn stock(&self, needs: &ImageNeeds) -> ImageStock {
        needs.images.iter().map(|needed| self.stock_of(&needed.image)).max().unwrap_or(ImageStock::Held)
    }

    fn stock_of(&self, image: &str) -> ImageStock {
        let Some(name) = Reference::parse(image).as_ref().map(full_name) else { return ImageStock::Missing };
        if self.find(&name).is_some() {
            return ImageStock::Held;
        }
        let is_unreachable = |(order, job): (&Order, &Job)| {
            let reason = job.failure.as_ref().map(|failure| failure.reason);
            order.name == name
                && job.stage == Stage::Trying
                && reason == Some(ImageFailure::RegistryUnreachable)
        };
        if self.jobs.lock().iter().any(is_unreachable) {
            ImageStock::Unreachable
        } else {
            ImageStock::Missing
        }
    }

    fn lack_of(&self, replica: &ReplicaId, needs: &ImageNeeds, needed: &NeededImage) -> Option<Lack> {
        let Some(reference) = Reference::parse(&needed.image) else {
            return Some(Lack::Failed(
                Failure::new(ImageFailure::InvalidImageName, "").clause(&needed.image),
            ));
        };
        let order = Order {
            name: full_name(&reference),
            image: needed.image.clone(),
            policy: needed.policy(),
            namespace: needs.namespace.clone(),
            app: needs.app.clone(),
            service: replica.service.to_string(),
            generation: needs.generation,
            secrets: needs.secrets.clone(),
            is_spare: needs.is_spare,
        };
        let record = self.find(&order.name).map(|(_, record)| record);
        let has_digest = reference.digest.is_some();
        // An operator may have imported another image under the same tag.
        let is_settled = |record: &Record| has_digest || !record.pulled_as.is_empty();
        if order.policy != PullPolicy::Always && record.as_ref().is_some_and(is_settled) {
            return None;
        }
        let Some(job) = self.job_for(&order, reference, replica.index) else {
            return Some(Lack::UnderWay(format!("waits for {JOBS_MAX} other pulls")));
        };
        let is_overdue =
            (has_digest || order.policy != PullPolicy::Always) && job.began.elapsed() > CONFIRMATION_WAIT;
        let may_start = match &job.failure {
            _ if job.stage == Stage::Done => true,
            Some(failure) => self.does_without(&order, failure),
            None => is_overdue,
        };
        // The job may have ended since the first look at the record.
        if may_start && self.find(&order.name).is_some() {
            return None;
        }
        Some(match (job.stage, job.failure) {
            (Stage::Shows(clause), _) => Lack::UnderWay(clause),
            (Stage::New | Stage::Trying, Some(failure)) => Lack::Failed(failure.clause(&order.image)),
            _ => Lack::UnderWay(format!("pulls {}", shortened(&order.image))),
        })
    }

    /// Returns `true` if copies start with the image that the node has, although a try has failed. Only a registry that
    /// refuses it keeps them down, and only under the policy `Always`.
    fn does_without(&self, order: &Order, failure: &Failure) -> bool {
        (order.policy != PullPolicy::Always || !failure.is_refusal()) && self.find(&order.name).is_some()
    }

    /// Returns the job of an order, which is new if there was none. `None` if there are too many.
    fn job_for(&self, order: &Order, reference: Reference, index: u32) -> Option<Job> {
        let now = Instant::now();
        let mut jobs = self.jobs.lock();
        if !jobs.contains_key(order) && jobs.len() < JOBS_MAX {
            let job = Job { reference, index, began: now, asked_at: now, stage: Stage::New, failure: None };
            jobs.insert(order.clone(), job);
            self.job_added.notify_one();
        }
        let job = jobs.get_mut(order)?;
        job.asked_at = now;
        Some(job.clone())
    }

    /// Returns the id and the record of an image whose layers are there.
    fn find(&self, name: &str) -> Option<(String, Record)> {
        let found = self.catalog.lock().find(boot_now(), name);
        found.filter(|(_, record)| record.has_its_layers())
    }

    /// Returns the images of a copy that is about to start, by container. It makes no remote call.
    ///
    /// # Errors
    /// Names an image that the node lacks.
    pub(crate) fn unpacked(&self, workload: &Workload) -> Result<BTreeMap<String, UnpackedImage>, String> {
        let needs = workload.spec.image_needs();
        let mut by_container = BTreeMap::new();
        let mut ids = BTreeSet::new();
        for NeededImage { container, image, .. } in needs.images {
            let name = Reference::parse(&image).as_ref().map_or_default(full_name);
            let (id, mut record) =
                self.find(&name).ok_or_else(|| format!("{image:.200} is not on this node"))?;
            let reference = record.names.remove(&name).unwrap_or(name);
            by_container.insert(container, UnpackedImage { reference, ..record.unpacked });
            ids.insert(id);
        }
        let service = service_key(&needs.namespace, &needs.app, workload.replica.service.as_str());
        let mut catalog = self.catalog.lock();
        catalog.note_start(boot_now(), service, ids);
        if catalog.is_unsaved {
            self.catalog_changed.notify_one();
        }
        Ok(by_container)
    }

    /// Writes the record if it has changed. After a failure the next sweep tries again.
    async fn save(&self) {
        let saving = Arc::clone(&self.saving).lock_owned().await;
        let bytes = {
            let mut catalog = self.catalog.lock();
            if !std::mem::take(&mut catalog.is_unsaved) {
                return;
            }
            serde_json::to_vec(&*catalog)
        };
        let file = self.state.join(catalog::FILE);
        let written = tokio::task::spawn_blocking(move || {
            // The thread outlives a job that is given up, and the file must have one writer at a time.
            let _saving = saving;
            Ok::<_, std::io::Error>(atomic_file::replace(
                &file,
                &bytes?,
                atomic_file::PRIVATE,
                Durability::Synced,
            )?)
        });
        if let Err(error) = written.await.map_err(std::io::Error::from).and_then(|written| written) {
            tracing::warn!(%error, "the record of images is not saved, so a restart would need containerd");
            self.catalog.lock().is_unsaved = true;
        }
    }

    /// Returns the beginning of the names of this agent's leases. Several agents may share a containerd.
    fn lease_prefix(&self) -> String {
        format!("codeco-{:08x}", crc32fast::hash(self.state.as_os_str().as_bytes()))
    }

    /// Returns the name of the lease and the view that keep an image's layers. containerd allows 76 characters.
    fn view_lease(&self, id: &str) -> String {
        format!("{}-image-{:.48}", self.lease_prefix(), id.rsplit(':').next().unwrap_or_default())
    }

    fn pull_lease_prefix(&self) -> String {
        format!("{}-pull-", self.lease_prefix())
    }

    fn pull_lease(&self, name: &str) -> String {
        format!("{}{:08x}", self.pull_lease_prefix(), crc32fast::hash(name.as_bytes()))
    }
}

/// The state of an image that a copy cannot use yet, as a clause. Failures sort first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lack {
    Failed(String),
    UnderWay(String),
}
