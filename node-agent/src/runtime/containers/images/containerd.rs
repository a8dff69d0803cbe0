//! The client of containerd: CRI's image service for pulls, so that the machine's mirrors and certificates apply, and
//! the native API for leases, views of snapshots and progress.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use codeco_protocol::api::rfc3339;
use codeco_protocol::units::WallTime;
use prost::Message;
use serde_json::Value;
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};

use super::messages::{
    AddResourceRequest, AuthConfig, CreateLeaseRequest, DeleteLeaseRequest, Download, Image,
    ImageFsInfoResponse, ImageRequest, ImageStatusResponse, ListLeasesResponse, ListResourcesResponse,
    ListStatusesResponse, Mount, MountsResponse, Named, PullImageRequest, ReadContentRequest,
    ReadContentResponse, Resource, SnapshotRequest,
};
use crate::grpc::{Empty, GrpcSocket};

/// The namespace in which CRI keeps its images.
const NAMESPACE: &str = "k8s.io";
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout of a change. The snapshotter `native` copies a whole image for a view.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(300);
/// Timeout of a pull that keeps making progress, and the life of its lease.
pub(super) const PULL_TIME_MAX: Duration = Duration::from_secs(24 * 3_600);
/// Maximum number of bytes that are read of a manifest.
const MANIFEST_LEN_MAX: i64 = 1 << 20;
/// The beginning of the name of a snapshotter's folder (`imageFSPath` in containerd's CRI plugin).
const SNAPSHOTTER_PREFIX: &str = "io.containerd.snapshotter.v1.";
/// The snapshotters whose layers are plain folders. The first is containerd's default.
pub(super) const USABLE_SNAPSHOTTERS: [&str; 2] = ["overlayfs", "native"];

/// The place of the unpacked images.
#[derive(Debug, Clone)]
pub(super) struct Snapshotter {
    pub(super) name: String,
    pub(super) folder: PathBuf,
}

/// An image that containerd has.
#[derive(Debug, Clone)]
pub(super) struct Found {
    pub(super) image: Image,
    /// `chainID` and `imageSpec` (`verboseImageInfo` in containerd's CRI plugin).
    pub(super) info: Value,
}

#[derive(Debug, Clone)]
pub(super) struct Containerd(GrpcSocket);

fn named(name: &str) -> Named {
    Named { name: name.to_owned() }
}

/// Addresses a message. containerd puts all that the call creates under `lease`, also in a pull through CRI
/// (`FromContext` in its package `leases`).
fn request<Q>(message: Q, lease: Option<&str>) -> Request<Q> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("containerd-namespace", MetadataValue::from_static(NAMESPACE));
    if let Some(lease) = lease.and_then(|lease| lease.parse().ok()) {
        request.metadata_mut().insert("containerd-lease", lease);
    }
    request
}

/// Takes the refusal `done` for a success.
fn idempotent(answer: Result<Empty, Status>, done: Code) -> Result<(), Status> {
    answer.map(drop).or_else(|status| if status.code() == done { Ok(()) } else { Err(status) })
}

impl Containerd {
    /// Must be called within an asynchronous runtime.
    pub(super) fn new(socket: &Path) -> Result<Self, String> {
        GrpcSocket::new(socket).map(Self)
    }

    async fn read<Q, A>(&self, method: &'static str, message: Q) -> Result<A, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        self.0.call(method, request(message, None), READ_TIMEOUT).await
    }

    async fn change<Q: Message + 'static>(&self, method: &'static str, message: Q) -> Result<Empty, Status> {
        self.0.call(method, request(message, None), CHANGE_TIMEOUT).await
    }

    /// Returns CRI's snapshotter. One with a folder of the operator's choice counts as the default.
    pub(super) async fn snapshotter(&self) -> Result<Snapshotter, Status> {
        let answer: ImageFsInfoResponse = self.read("/runtime.v1.ImageService/ImageFsInfo", Empty {}).await?;
        let id = answer.image_filesystems.into_iter().find_map(|usage| usage.fs_id);
        let folder = PathBuf::from(id.ok_or_else(|| Status::unknown("it names no folder of images"))?.name);
        let name = folder.file_name().and_then(|name| name.to_str()?.strip_prefix(SNAPSHOTTER_PREFIX));
        Ok(Snapshotter { name: name.unwrap_or(USABLE_SNAPSHOTTERS[0]).to_owned(), folder })
    }

    /// Looks for an image by its name or id.
    pub(super) async fn find(&self, name: &str) -> Result<Option<Found>, Status> {
        let message = ImageRequest { image: Some(named(name)), verbose: true };
        let answer: ImageStatusResponse = self.read("/runtime.v1.ImageService/ImageStatus", message).await?;
        let info =
            answer.info.get("info").and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        Ok(answer.image.map(|image| Found { image, info }))
    }

    /// Pulls and unpacks an image, and returns its id. Dropping the future ends the pull.
    pub(super) async fn pull(
        &self,
        name: &str,
        auth: Option<AuthConfig>,
        lease: &str,
    ) -> Result<String, Status> {
        let message = request(PullImageRequest { image: Some(named(name)), auth }, Some(lease));
        let answer: Named = self.0.call("/runtime.v1.ImageService/PullImage", message, PULL_TIME_MAX).await?;
        Ok(answer.name)
    }

    /// Removes an image with all its names.
    pub(super) async fn remove(&self, id: &str) -> Result<(), Status> {
        let message = ImageRequest { image: Some(named(id)), verbose: false };
        self.change("/runtime.v1.ImageService/RemoveImage", message).await.map(drop)
    }

    /// Makes a lease, unless it exists. The label of its end is from containerd/docs/garbage-collection.md.
    pub(super) async fn create_lease(&self, id: &str, until: Option<WallTime>) -> Result<(), Status> {
        let labels =
            HashMap::from_iter(until.map(|end| ("containerd.io/gc.expire".to_owned(), rfc3339(end))));
        let message = CreateLeaseRequest { id: id.to_owned(), labels };
        idempotent(
            self.change("/containerd.services.leases.v1.Leases/Create", message).await,
            Code::AlreadyExists,
        )
    }

    /// Ends a lease, and waits until the disk is free of all that nothing else holds.
    pub(super) async fn delete_lease(&self, id: &str) -> Result<(), Status> {
        let message = DeleteLeaseRequest { id: id.to_owned(), sync: true };
        idempotent(self.change("/containerd.services.leases.v1.Leases/Delete", message).await, Code::NotFound)
    }

    pub(super) async fn leases(&self) -> Result<Vec<String>, Status> {
        let answer: ListLeasesResponse =
            self.read("/containerd.services.leases.v1.Leases/List", Empty {}).await?;
        Ok(answer.leases.into_iter().map(|lease| lease.name).collect())
    }

    /// Returns the digests of the complete content under a lease.
    pub(super) async fn content_under(&self, lease: &str) -> Result<Vec<String>, Status> {
        let method = "/containerd.services.leases.v1.Leases/ListResources";
        let answer: ListResourcesResponse = self.read(method, named(lease)).await?;
        Ok(answer.resources.into_iter().filter(|it| it.kind == "content").map(|it| it.id).collect())
    }

    pub(super) async fn has_content(&self, digest: &str) -> bool {
        self.read::<_, Empty>("/containerd.services.content.v1.Content/Info", named(digest)).await.is_ok()
    }

    /// Returns the beginning of some content, which is all of a manifest.
    pub(super) async fn read_manifest(&self, digest: &str) -> Result<Vec<u8>, Status> {
        let message = request(ReadContentRequest { digest: digest.to_owned(), size: MANIFEST_LEN_MAX }, None);
        let pieces: Vec<ReadContentResponse> =
            self.0.collect("/containerd.services.content.v1.Content/Read", message, READ_TIMEOUT).await?;
        Ok(pieces.into_iter().flat_map(|piece| piece.data).collect())
    }

    pub(super) async fn downloads(&self) -> Result<Vec<Download>, Status> {
        let method = "/containerd.services.content.v1.Content/ListStatuses";
        self.read(method, Empty {}).await.map(|answer: ListStatusesResponse| answer.statuses)
    }

    /// Returns the mounts of a read-only view of the snapshot `chain_id`. View and lease have the name `key`, and keep
    /// the layers whatever happens to the image. Idempotent.
    pub(super) async fn view(
        &self,
        snapshotter: &str,
        key: &str,
        chain_id: &str,
    ) -> Result<Vec<Mount>, Status> {
        self.create_lease(key, None).await?;
        let view = SnapshotRequest {
            snapshotter: snapshotter.to_owned(),
            key: key.to_owned(),
            parent: chain_id.to_owned(),
        };
        let existing = SnapshotRequest { parent: String::new(), ..view.clone() };
        let method = "/containerd.services.snapshots.v1.Snapshots/View";
        idempotent(self.0.call(method, request(view, Some(key)), CHANGE_TIMEOUT).await, Code::AlreadyExists)?;
        // A view that has outlived its lease is not under the new one.
        let resource = Some(Resource { id: key.to_owned(), kind: format!("snapshots/{snapshotter}") });
        let method = "/containerd.services.leases.v1.Leases/AddResource";
        self.change(method, AddResourceRequest { id: key.to_owned(), resource }).await?;
        let method = "/containerd.services.snapshots.v1.Snapshots/Mounts";
        self.read(method, existing).await.map(|answer: MountsResponse| answer.mounts)
    }
}

/// Returns the folders of a view, the topmost first; `None` if it does not consist of folders.
pub(super) fn layers_of(mounts: &[Mount]) -> Option<Vec<PathBuf>> {
    let [mount] = mounts else { return None };
    match mount.kind.as_str() {
        "bind" => Some(vec![PathBuf::from(&mount.source)]),
        "overlay" => {
            let folders = mount.options.iter().find_map(|option| option.strip_prefix("lowerdir="))?;
            Some(folders.split(':').map(PathBuf::from).collect())
        }
        _ => None,
    }
}
