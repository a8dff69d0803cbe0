//! Kubernetes objects that travel with an application: its ConfigMaps, Secrets, service accounts and whatever
//! else its manifest lists.
//!
//! Manifests, specifications, journals and gossip hold only the [`Digest`] of an object. The content is a
//! [`Parcel`], which members store apart and fetch from each other. So a changed content is a changed specification,
//! and an earlier revision names the earlier content.

use std::fmt;
use std::str::FromStr;

use bincode::{Decode, Encode};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use crate::extension::{Content, ExtensionError, numbers};
use crate::workload::WorkloadSpec;

mod clean;
mod given;
mod kinds;
mod named;
mod parcel;
mod pin;
#[cfg(test)]
mod tests;

pub use given::{GivenObject, Stays, TRAVELS_ANNOTATION};
pub(crate) use kinds::check_kind_entry;
pub use kinds::{check_kinds, holds_data};
pub use named::named_by_pod;
pub use parcel::{Parcel, ParcelError, Salt};
pub use pin::{PinError, Pinned, Pinning};

/// Maximum length of a parcel in bytes. One fits into a message between members.
pub const PARCEL_LEN_MAX: usize = 512 << 10;
/// Maximum length of all parcels of one revision of an application, in bytes.
pub const PARCELS_LEN_MAX: usize = 2 << 20;
/// Maximum number of objects that travel with one application.
pub const OBJECTS_MAX: usize = 64;
/// Maximum length of a name, a kind, a version or a key: that of a DNS subdomain (RFC 1123).
const WORD_LEN_MAX: usize = 253;

/// The SHA-256 of a parcel's bytes. Its text is 64 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Digest([u8; 32]);

/// Error for a text that is not a [`Digest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected a digest of 64 hexadecimal digits")]
pub struct DigestError;

impl Digest {
    /// Computes the digest of `bytes`.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self(Sha256::digest(bytes).into())
    }

    /// Takes `bytes` for a digest that was computed earlier.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the digest's bytes.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Returns the first ten digits, for names and sentences.
    #[must_use]
    pub fn short(&self) -> String {
        let mut text = self.to_string();
        text.truncate(10);
        text
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.short())
    }
}

impl FromStr for Digest {
    type Err = DigestError;

    fn from_str(text: &str) -> Result<Self, DigestError> {
        if text.len() != 64 || !text.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(DigestError);
        }
        let mut bytes = [0; 32];
        for (index, byte) in bytes.iter_mut().enumerate() {
            *byte = u8::from_str_radix(&text[2 * index..2 * index + 2], 16).map_err(|_| DigestError)?;
        }
        Ok(Self(bytes))
    }
}

/// An object in its application's namespace. `Display` writes `Secret/db`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectName {
    /// Group and version, such as `networking.k8s.io/v1`; `v1` for the core group.
    pub api_version: String,
    /// The kind, such as `Ingress`.
    pub kind: String,
    /// The object's own name.
    pub name: String,
}

impl ObjectName {
    /// Names a ConfigMap.
    #[must_use]
    pub fn config_map(name: &str) -> Self {
        Self::core("ConfigMap", name)
    }

    /// Names a Secret.
    #[must_use]
    pub fn secret(name: &str) -> Self {
        Self::core("Secret", name)
    }

    /// Names a service account.
    #[must_use]
    pub fn service_account(name: &str) -> Self {
        Self::core("ServiceAccount", name)
    }

    fn core(kind: &str, name: &str) -> Self {
        Self { api_version: "v1".to_owned(), kind: kind.to_owned(), name: name.to_owned() }
    }

    /// Reads the name of `object`; `None` if a part is missing or [malformed](Self::is_well_formed).
    #[must_use]
    pub fn of(object: &Value) -> Option<Self> {
        let name = Self {
            api_version: object["apiVersion"].as_str()?.to_owned(),
            kind: object["kind"].as_str()?.to_owned(),
            name: object["metadata"]["name"].as_str()?.to_owned(),
        };
        name.is_well_formed().then_some(name)
    }

    /// Returns `true` if each part is safe in the path of a request, as a file's name and on a terminal.
    #[must_use]
    pub fn is_well_formed(&self) -> bool {
        self.api_version.splitn(2, '/').all(|part| is_word(part, b"-."))
            && is_word(&self.kind, b"")
            && is_word(&self.name, b"-._:")
    }

    /// Returns the API group, which is empty for the core group.
    #[must_use]
    pub fn group(&self) -> &str {
        self.api_version.split_once('/').map_or("", |(group, _)| group)
    }

    /// Returns `true` for a Secret.
    #[must_use]
    pub fn is_secret(&self) -> bool {
        self.is_core("Secret")
    }

    /// Returns `true` for a ConfigMap.
    #[must_use]
    pub fn is_config_map(&self) -> bool {
        self.is_core("ConfigMap")
    }

    /// Returns `true` for a service account.
    #[must_use]
    pub fn is_service_account(&self) -> bool {
        self.is_core("ServiceAccount")
    }

    fn is_core(&self, kind: &str) -> bool {
        self.group().is_empty() && self.kind == kind
    }
}

impl fmt::Display for ObjectName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind, self.name)
    }
}

/// Returns `true` if `text` consists of letters, digits and `signs`, and cannot be taken for a folder's `.` or
/// `..`. The kubelet keeps names that begin with `..` for itself.
fn is_word(text: &str, signs: &[u8]) -> bool {
    (1..=WORD_LEN_MAX).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || signs.contains(&byte))
        && text != "."
        && !text.starts_with("..")
}

/// The reason for which an object travels with a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Need {
    /// The service's pod spec names it, or the pod's service account does.
    NamedByPod,
    /// The application lists it under `spec.objects`.
    Listed,
}

/// An object that travels with a service. One that is both named and listed appears once for each need.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Carried {
    /// The object, by the name that its author gave it.
    pub object: ObjectName,
    /// The parcel with its content.
    pub digest: Digest,
    /// The reason for which it travels.
    pub need: Need,
}

/// A list of [`Carried`].
#[derive(Clone, PartialEq, prost::Message)]
struct CarriedField {
    #[prost(message, repeated, tag = "1")]
    objects: Vec<CarriedEntry>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CarriedEntry {
    #[prost(string, tag = "1")]
    api_version: String,
    #[prost(string, tag = "2")]
    kind: String,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(bytes = "vec", tag = "4")]
    digest: Vec<u8>,
    #[prost(bool, tag = "5")]
    is_listed: bool,
}

impl Content for CarriedField {
    const NUMBER: u16 = numbers::CARRIED;
}

impl CarriedEntry {
    pub(crate) fn of(carried: &Carried) -> Self {
        let ObjectName { api_version, kind, name } = carried.object.clone();
        let digest = carried.digest.0.to_vec();
        Self { api_version, kind, name, digest, is_listed: carried.need == Need::Listed }
    }

    pub(crate) fn read(self) -> Option<Carried> {
        let Self { api_version, kind, name, digest, is_listed } = self;
        let object = ObjectName { api_version, kind, name };
        let digest = Digest(digest.try_into().ok()?);
        let need = if is_listed { Need::Listed } else { Need::NamedByPod };
        object.is_well_formed().then_some(Carried { object, digest, need })
    }
}

impl WorkloadSpec {
    /// Returns the objects that travel with this service: those that its pod names, and all that the application
    /// lists.
    #[must_use]
    pub fn carried(&self) -> Vec<Carried> {
        // No home writes a field that cannot be read. Without its objects a copy waits for them, and says so.
        let field = self.extensions.get::<CarriedField>().ok().flatten().unwrap_or_default();
        field.objects.into_iter().take(2 * OBJECTS_MAX).filter_map(CarriedEntry::read).collect()
    }

    /// Sets the objects that travel with this service. An empty list leaves no trace in the specification.
    ///
    /// # Errors
    /// [`ExtensionError::Full`].
    pub fn set_carried(&mut self, carried: &[Carried]) -> Result<(), ExtensionError> {
        if carried.is_empty() {
            self.extensions.remove(numbers::CARRIED);
            return Ok(());
        }
        self.extensions.set(&CarriedField { objects: carried.iter().map(CarriedEntry::of).collect() })
    }
}
