//! The content of one travelling object.
//!
//! ```text
//! parcel = version, 1 byte | salt, 32 bytes | namespace | application | the object as JSON with sorted keys
//! name   = length, 1 byte | the name
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use serde_json::Value;

use super::clean::cleaned;
use super::{Digest, ObjectName, PARCEL_LEN_MAX, is_word};
use crate::ids::{AppName, Namespace};

const VERSION: u8 = 1;

/// Random bytes in the parcel of a Secret, so that nobody can test a guess against its digest. Other parcels
/// have zeros.
pub type Salt = [u8; 32];

/// Error from making or reading a parcel. No variant holds a value of the object.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParcelError {
    /// The bytes do not have the layout of a parcel.
    #[error("it is damaged, or was packed by a later version")]
    Damaged,
    /// The object does not say what it is.
    #[error("it needs a valid apiVersion, kind and metadata.name")]
    Unnamed,
    /// The parcel is longer than [`PARCEL_LEN_MAX`].
    #[error("it has {} KiB, and at most {} KiB can be propagated", .len.div_ceil(1024), PARCEL_LEN_MAX >> 10)]
    TooLarge {
        /// Its length in bytes.
        len: usize,
    },
    /// The named field is not a mapping.
    #[error("its {0} must be a mapping of keys to texts")]
    NotAMapping(&'static str),
    /// A key cannot be a file's name. It is not quoted, because a slip of the pen can make a value a key.
    #[error("a key of its {0} is not made of at most 253 letters, digits, '-', '_' and '.'")]
    BadKey(&'static str),
    /// A ConfigMap has two values for one file.
    #[error("its key {0} is in both data and binaryData")]
    KeyTwice(String),
    /// A value is a number, a list or the like.
    #[error("its {field}.{key} must be a text; put it in quotes")]
    NotText {
        /// The mapping.
        field: &'static str,
        /// The key of the value.
        key: String,
    },
    /// A value is not encoded as its field demands.
    #[error("its {field}.{key} is not Base64")]
    NotBase64 {
        /// The mapping.
        field: &'static str,
        /// The key of the value.
        key: String,
    },
}

/// One object and the application that owns it. Clones share the bytes, and `Debug` hides them.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Parcel(Arc<Checked>);

#[derive(PartialEq, Eq, Hash)]
struct Checked {
    digest: Digest,
    namespace: Namespace,
    app: AppName,
    name: ObjectName,
    salt: Salt,
    /// Offset of the JSON in `bytes`.
    object_start: usize,
    bytes: Vec<u8>,
}

impl Parcel {
    /// Packs `object` for an application, without the fields that belong to the cluster it comes from.
    ///
    /// # Errors
    /// [`ParcelError`] if the object is too large, or is one that Kubernetes would refuse for its name or keys.
    pub fn pack(
        namespace: &Namespace,
        app: &AppName,
        object: &Value,
        salt: Salt,
    ) -> Result<Self, ParcelError> {
        let mut bytes = vec![VERSION];
        bytes.extend(salt);
        for name in [namespace.as_str(), app.as_str()] {
            bytes.push(u8::try_from(name.len()).map_err(|_| ParcelError::Unnamed)?);
            bytes.extend(name.bytes());
        }
        bytes.extend(cleaned(object)?.to_string().bytes());
        Self::from_bytes(bytes)
    }

    /// Checks `bytes`, which may come from a disk or another member.
    ///
    /// # Errors
    /// [`ParcelError`].
    pub fn from_bytes(bytes: Vec<u8>) -> Result<Self, ParcelError> {
        if bytes.len() > PARCEL_LEN_MAX {
            return Err(ParcelError::TooLarge { len: bytes.len() });
        }
        let rest = bytes.strip_prefix(&[VERSION]).ok_or(ParcelError::Damaged)?;
        let (salt, rest) = rest.split_first_chunk::<32>().ok_or(ParcelError::Damaged)?;
        let (namespace, rest) = split_name::<Namespace>(rest).ok_or(ParcelError::Damaged)?;
        let (app, rest) = split_name::<AppName>(rest).ok_or(ParcelError::Damaged)?;
        let object: Value = serde_json::from_slice(rest).map_err(|_| ParcelError::Damaged)?;
        let name = ObjectName::of(&object).ok_or(ParcelError::Unnamed)?;
        files_of(&name, &object)?;
        let salt = *salt;
        let object_start = bytes.len() - rest.len();
        let digest = Digest::of(&bytes);
        Ok(Self(Arc::new(Checked { digest, namespace, app, name, salt, object_start, bytes })))
    }

    /// Returns the bytes that are stored and sent.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0.bytes
    }

    /// Returns the digest by which specifications name the parcel.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.0.digest
    }

    /// Returns the only application that may use the parcel.
    #[must_use]
    pub fn owner(&self) -> (Namespace, AppName) {
        (self.0.namespace.clone(), self.0.app.clone())
    }

    /// Returns the name of the object.
    #[must_use]
    pub fn name(&self) -> &ObjectName {
        &self.0.name
    }

    /// Returns the salt with which the parcel was packed.
    #[must_use]
    pub fn salt(&self) -> Salt {
        self.0.salt
    }

    /// Returns `true` if both parcels hold the same object, whatever their salts.
    #[must_use]
    pub fn has_content_of(&self, other: &Self) -> bool {
        self.json() == other.json()
    }

    /// Returns the object. Its `metadata` has a name, and may have labels and annotations. A Secret has its
    /// `type`, and all its values in `data`.
    #[must_use]
    pub fn object(&self) -> Value {
        serde_json::from_slice(self.json()).unwrap_or_default()
    }

    /// Returns the keys of a ConfigMap or Secret with their decoded values; nothing for other kinds. Each key is
    /// safe as a file's name.
    #[must_use]
    pub fn files(&self) -> BTreeMap<String, Vec<u8>> {
        files_of(self.name(), &self.object()).unwrap_or_default()
    }

    fn json(&self) -> &[u8] {
        &self.0.bytes[self.0.object_start..]
    }
}

fn split_name<N: std::str::FromStr>(bytes: &[u8]) -> Option<(N, &[u8])> {
    let (len, rest) = bytes.split_first()?;
    let (name, rest) = rest.split_at_checked(usize::from(*len))?;
    Some((std::str::from_utf8(name).ok()?.parse().ok()?, rest))
}

/// Returns the keys and texts of the mapping `field`. Kubernetes reads a null as an empty text.
pub(super) fn texts<'a>(
    object: &'a Value,
    field: &'static str,
) -> Result<Vec<(&'a str, &'a str)>, ParcelError> {
    let mapping = match &object[field] {
        Value::Null => return Ok(Vec::new()),
        Value::Object(mapping) => mapping,
        _ => return Err(ParcelError::NotAMapping(field)),
    };
    let mut texts = Vec::with_capacity(mapping.len());
    for (key, value) in mapping {
        if !is_word(key, b"-._") {
            return Err(ParcelError::BadKey(field));
        }
        match value {
            Value::Null => texts.push((key.as_str(), "")),
            Value::String(text) => texts.push((key.as_str(), text.as_str())),
            _ => return Err(ParcelError::NotText { field, key: key.clone() }),
        }
    }
    Ok(texts)
}

/// Returns the keys and decoded values of the mapping `field`.
pub(super) fn decoded(object: &Value, field: &'static str) -> Result<BTreeMap<String, Vec<u8>>, ParcelError> {
    let mut files = BTreeMap::new();
    for (key, text) in texts(object, field)? {
        // Line breaks, as `base64` writes them, are skipped by Kubernetes too (pkg.go.dev/encoding/base64).
        let bytes = STANDARD
            .decode(text.replace(['\r', '\n'], ""))
            .map_err(|_| ParcelError::NotBase64 { field, key: key.to_owned() })?;
        files.insert(key.to_owned(), bytes);
    }
    Ok(files)
}

pub(super) fn files_of(name: &ObjectName, object: &Value) -> Result<BTreeMap<String, Vec<u8>>, ParcelError> {
    if name.is_secret() {
        return decoded(object, "data");
    }
    if !name.is_config_map() {
        return Ok(BTreeMap::new());
    }
    let mut files = decoded(object, "binaryData")?;
    for (key, text) in texts(object, "data")? {
        if files.insert(key.to_owned(), text.as_bytes().to_vec()).is_some() {
            return Err(ParcelError::KeyTwice(key.to_owned()));
        }
    }
    Ok(files)
}

impl fmt::Debug for Parcel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Checked { digest, namespace, app, name, .. } = &*self.0;
        write!(f, "Parcel({name} of {namespace}/{app}, {digest:?})")
    }
}

impl Encode for Parcel {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.0.bytes.encode(encoder)
    }
}

impl<Context> Decode<Context> for Parcel {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        Self::from_bytes(Decode::decode(decoder)?)
            .map_err(|error| DecodeError::OtherString(format!("an object payload is refused: {error}")))
    }
}

bincode::impl_borrow_decode!(Parcel);
