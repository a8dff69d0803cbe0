//! The images that a copy needs, the reasons why a node cannot get them, and the two messages by which a lead has a
//! node fetch them before it stops the copy that they replace.

use std::fmt;

use serde_json::Value;

use crate::api::{FetchedProgram, items};
use crate::extension::{Content, numbers};
use crate::ids::{AppUid, ReplicaId, ServiceName};
use crate::objects::ObjectName;
use crate::workload::WorkloadSpec;

/// A container's `imagePullPolicy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum PullPolicy {
    /// The registry is asked only if the node lacks the image.
    IfNotPresent = 0,
    /// The registry is asked before each copy starts.
    Always = 1,
    /// The image must be on the node.
    Never = 2,
}

impl PullPolicy {
    /// Reads a container's policy. Without one, an image that may change is pulled always
    /// (kubernetes.io/docs/concepts/containers/images, «Default image pull policy»).
    fn of(container: &Value, image: &str) -> Self {
        let last_part = image.rsplit('/').next().unwrap_or_default();
        match container["imagePullPolicy"].as_str() {
            Some("Always") => Self::Always,
            Some("Never") => Self::Never,
            Some("IfNotPresent") => Self::IfNotPresent,
            _ if !last_part.contains(':') || last_part.ends_with(":latest") => Self::Always,
            _ => Self::IfNotPresent,
        }
    }
}

/// The image of one container.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NeededImage {
    /// Name of the container.
    #[prost(string, tag = "1")]
    pub container: String,
    /// The image, as the specification has it.
    #[prost(string, tag = "2")]
    pub image: String,
    /// Its [`PullPolicy`].
    #[prost(enumeration = "PullPolicy", tag = "3")]
    pub policy: i32,
}

/// An entry of `imagePullSecrets`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct PullSecret {
    /// Name of the Secret.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The digest of its parcel, if it travels.
    #[prost(string, optional, tag = "2")]
    pub digest: Option<String>,
}

/// The part of a specification that a node needs to pull its images.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ImageNeeds {
    /// Namespace of the application.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Name of the application.
    #[prost(string, tag = "2")]
    pub app: String,
    /// Generation of the specification.
    #[prost(uint64, tag = "3")]
    pub generation: u64,
    /// The images, those of init containers first.
    #[prost(message, repeated, tag = "4")]
    pub images: Vec<NeededImage>,
    /// The Secrets with logins.
    #[prost(message, repeated, tag = "5")]
    pub secrets: Vec<PullSecret>,
    /// The files that the runtime `process` fetches in place of images.
    #[prost(message, repeated, tag = "6")]
    pub programs: Vec<FetchedProgram>,
    /// True if the node is only asked for its [`ImageStock`], and is to begin no pull.
    #[prost(bool, tag = "7")]
    pub is_stock_question: bool,
    /// True if no copy waits for the images: they are for a failover, and the node may decline to save disk space.
    #[prost(bool, tag = "8")]
    pub is_spare: bool,
}

/// The images of a copy as a node has them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum ImageStock {
    /// It has all.
    Held = 0,
    /// It lacks one.
    Missing = 1,
    /// It lacks one, and its last pull has not reached the registry.
    Unreachable = 2,
}

impl WorkloadSpec {
    /// Returns the images of all containers, and the Secrets with which they are pulled.
    #[must_use]
    pub fn image_needs(&self) -> ImageNeeds {
        let pod: Value = serde_json::from_str(&self.pod_spec_json).unwrap_or_default();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let image_of = |(_, container): (usize, &Value)| {
            let image = text(&container["image"]);
            let policy = PullPolicy::of(container, &image).into();
            NeededImage { container: text(&container["name"]), image, policy }
        };
        let carried = self.carried();
        let secret_of = |(_, secret): (usize, &Value)| {
            let name = text(&secret["name"]);
            let travelling = carried.iter().find(|it| it.object == ObjectName::secret(&name));
            PullSecret { digest: travelling.map(|it| it.digest.to_string()), name }
        };
        ImageNeeds {
            namespace: self.namespace.to_string(),
            app: self.app.to_string(),
            is_stock_question: false,
            is_spare: false,
            generation: self.generation,
            images: items(&pod, "initContainers").chain(items(&pod, "containers")).map(image_of).collect(),
            secrets: items(&pod, "imagePullSecrets").map(secret_of).collect(),
            programs: self.programs(),
        }
    }
}

/// The reason why a node cannot get an image. Events and metrics have its name, and messages have it in brackets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ImageFailure {
    /// The text is no reference to an image.
    InvalidImageName,
    /// The registry has no such repository or tag.
    ImageNotFound,
    /// The node lacks the image, and its policy forbids a pull.
    ImageNotOnNode,
    /// The registry refuses the logins, or a pull without one.
    LoginDenied,
    /// The image is for other processors or another operating system.
    WrongArchitecture,
    /// The registry has no image with the digest, or sends bytes that do not match theirs.
    WrongDigest,
    /// The registry does not answer, answers with a fault of its own, or has stopped sending.
    RegistryUnreachable,
    /// The registry speaks plain HTTP, or the node does not trust its certificate.
    RegistryUntrusted,
    /// The disk with the images has no room.
    DiskFull,
    /// containerd does not answer, or cannot give the layers of images.
    ContainerdUnusable,
    /// Any other reason.
    PullFailed,
}

impl ImageFailure {
    /// All reasons.
    pub const ALL: [Self; 11] = [
        Self::InvalidImageName,
        Self::ImageNotFound,
        Self::ImageNotOnNode,
        Self::LoginDenied,
        Self::WrongArchitecture,
        Self::WrongDigest,
        Self::RegistryUnreachable,
        Self::RegistryUntrusted,
        Self::DiskFull,
        Self::ContainerdUnusable,
        Self::PullFailed,
    ];

    /// Returns the name that users see.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::InvalidImageName => "InvalidImageName",
            Self::ImageNotFound => "ImageNotFound",
            Self::ImageNotOnNode => "ImageNotOnNode",
            Self::LoginDenied => "LoginDenied",
            Self::WrongArchitecture => "WrongArchitecture",
            Self::WrongDigest => "WrongDigest",
            Self::RegistryUnreachable => "RegistryUnreachable",
            Self::RegistryUntrusted => "RegistryUntrusted",
            Self::DiskFull => "DiskFull",
            Self::ContainerdUnusable => "ContainerdUnusable",
            Self::PullFailed => "PullFailed",
        }
    }
}

/// The code in a node's message, which [`crate::compat::sentences::start_failure_in`] reads.
impl fmt::Display for ImageFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({})", self.name())
    }
}

/// The replica that a message is about. The application's id is in big-endian bytes.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Subject {
    #[prost(bytes = "vec", tag = "1")]
    app: Vec<u8>,
    #[prost(string, tag = "2")]
    service: String,
    #[prost(uint32, tag = "3")]
    index: u32,
}

impl Subject {
    fn of(replica: &ReplicaId) -> Self {
        Self {
            app: replica.app.0.to_be_bytes().into(),
            service: replica.service.to_string(),
            index: replica.index,
        }
    }

    fn read(&self) -> Option<ReplicaId> {
        let app = AppUid(u128::from_be_bytes(self.app.as_slice().try_into().ok()?));
        Some(ReplicaId { app, service: ServiceName::new(self.service.as_str()).ok()?, index: self.index })
    }
}

/// A lead's request that a node get the images of a replica's next copy. It promises nothing. The node answers each
/// with [`ImagesState`], and gives up when the lead stops repeating it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FetchImages {
    #[prost(message, optional, tag = "1")]
    subject: Option<Subject>,
    #[prost(message, optional, tag = "2")]
    needs: Option<ImageNeeds>,
}

impl Content for FetchImages {
    const NUMBER: u16 = numbers::FETCH_IMAGES;
}

impl FetchImages {
    /// Asks for the images of `spec`.
    #[must_use]
    pub fn new(replica: &ReplicaId, spec: &WorkloadSpec) -> Self {
        Self { subject: Some(Subject::of(replica)), needs: Some(spec.image_needs()) }
    }

    /// Asks whether the node has the images of `spec`.
    #[must_use]
    pub fn stock_question(replica: &ReplicaId, spec: &WorkloadSpec) -> Self {
        let needs = ImageNeeds { is_stock_question: true, ..spec.image_needs() };
        Self { subject: Some(Subject::of(replica)), needs: Some(needs) }
    }

    /// Asks a node to keep the images of `spec` for a failover.
    #[must_use]
    pub fn spare(replica: &ReplicaId, spec: &WorkloadSpec) -> Self {
        let needs = ImageNeeds { is_spare: true, ..spec.image_needs() };
        Self { subject: Some(Subject::of(replica)), needs: Some(needs) }
    }

    /// Returns the replica and its needs; `None` if the message is damaged.
    #[must_use]
    pub fn read(self) -> Option<(ReplicaId, ImageNeeds)> {
        Some((self.subject?.read()?, self.needs?))
    }
}

/// A node's answer to [`FetchImages`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ImagesState {
    #[prost(message, optional, tag = "1")]
    subject: Option<Subject>,
    /// The generation that was asked for.
    #[prost(uint64, tag = "2")]
    pub generation: u64,
    /// The progress or the failure, as a clause for users. `None` if the node has all images.
    #[prost(string, optional, tag = "3")]
    pub lack: Option<String>,
    /// The answer to a [question about the stock](FetchImages::stock_question), which has no `lack`.
    #[prost(enumeration = "ImageStock", optional, tag = "4")]
    pub stock: Option<i32>,
}

impl Content for ImagesState {
    const NUMBER: u16 = numbers::IMAGES_STATE;
}

impl ImagesState {
    /// Answers for one generation of a replica.
    #[must_use]
    pub fn new(replica: &ReplicaId, generation: u64, lack: Option<String>) -> Self {
        Self { subject: Some(Subject::of(replica)), generation, lack, stock: None }
    }

    /// Answers a question about the stock.
    #[must_use]
    pub fn of_stock(replica: &ReplicaId, generation: u64, stock: ImageStock) -> Self {
        Self { stock: Some(stock.into()), ..Self::new(replica, generation, None) }
    }

    /// Returns the replica; `None` if the message is damaged.
    #[must_use]
    pub fn replica(&self) -> Option<ReplicaId> {
        self.subject.as_ref()?.read()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn image_that_may_change_is_pulled_always_unless_its_container_says_otherwise() {
        for (image, expected) in [
            ("nginx", PullPolicy::Always),
            ("host:5000/nginx", PullPolicy::Always),
            ("nginx:latest", PullPolicy::Always),
            ("nginx:1.27", PullPolicy::IfNotPresent),
            ("nginx:latest@sha256:00", PullPolicy::IfNotPresent),
        ] {
            assert_eq!(PullPolicy::of(&json!({}), image), expected, "{image}");
            assert_eq!(PullPolicy::of(&json!({"imagePullPolicy": "Never"}), image), PullPolicy::Never);
        }
    }
}
