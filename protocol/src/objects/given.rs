//! An object as a user or a management cluster gives it, before a home packs it.

use std::fmt;

use serde_json::{Value, json};

use super::clean::cleaned;
use super::parcel::files_of;
use super::{Need, ObjectName, PARCEL_LEN_MAX, Parcel, ParcelError, Salt};
use crate::api::{NAMESPACE_DEFAULT, items};
use crate::ids::{AppName, Namespace};

/// The annotation with which an object stays where it is, unless its value is `"true"`.
pub const TRAVELS_ANNOTATION: &str = "codeco.he-codeco.eu/travels";
/// The type of a Secret that a cluster fills with a token of its own
/// (kubernetes.io/docs/concepts/configuration/secret, «ServiceAccount token Secrets»).
const TOKEN_TYPE: &str = "kubernetes.io/service-account-token";

/// The reason why a given object does not travel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Stays {
    /// Its owner says so.
    #[error("it is annotated {TRAVELS_ANNOTATION}: \"false\"")]
    Annotated,
    /// It would open the cluster that it comes from.
    #[error("it holds the token of a service account")]
    Token,
}

/// An object with its content. `Debug` hides the content.
#[derive(Clone, PartialEq, Eq)]
pub struct GivenObject {
    namespace: String,
    name: ObjectName,
    stays: Option<Stays>,
    /// The cleaned object. Of one that stays, only the reason is kept.
    object: Value,
}

impl GivenObject {
    /// Checks and cleans `object`. One without a namespace is in `default`, like an application.
    ///
    /// # Errors
    /// [`ParcelError`].
    pub fn new(object: &Value) -> Result<Self, ParcelError> {
        let name = ObjectName::of(object).ok_or(ParcelError::Unnamed)?;
        let namespace = object["metadata"]["namespace"].as_str().filter(|text| !text.is_empty());
        let namespace = namespace.unwrap_or(NAMESPACE_DEFAULT).to_owned();
        let mut bare =
            json!({ "apiVersion": name.api_version, "kind": name.kind, "metadata": { "name": name.name } });
        let annotation = &object["metadata"]["annotations"][TRAVELS_ANNOTATION];
        // Any value but `true` keeps it at home, because a slip must not send a Secret on its way.
        let is_true = annotation.as_bool() == Some(true)
            || annotation.as_str().is_some_and(|text| text.eq_ignore_ascii_case("true"));
        if !annotation.is_null() && !is_true {
            bare["metadata"]["annotations"] = json!({ TRAVELS_ANNOTATION: "false" });
            return Ok(Self { namespace, name, stays: Some(Stays::Annotated), object: bare });
        }
        if name.is_secret() && object["type"].as_str() == Some(TOKEN_TYPE) {
            bare["type"] = TOKEN_TYPE.into();
            return Ok(Self { namespace, name, stays: Some(Stays::Token), object: bare });
        }
        let object = cleaned(object)?;
        files_of(&name, &object)?;
        let given = Self { namespace, name, stays: None, object };
        match given.json_len() {
            len if len > PARCEL_LEN_MAX => Err(ParcelError::TooLarge { len }),
            _ => Ok(given),
        }
    }

    /// Returns the object's namespace.
    #[must_use]
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Returns the object's name.
    #[must_use]
    pub fn name(&self) -> &ObjectName {
        &self.name
    }

    /// Returns the reason why the object does not travel, if there is one.
    #[must_use]
    pub fn stays(&self) -> Option<Stays> {
        self.stays
    }

    /// Returns the object's length as JSON, in bytes.
    #[must_use]
    pub fn json_len(&self) -> usize {
        self.object.to_string().len()
    }

    /// Returns a document from which [`Self::new`] makes the same object again. It holds a Secret's values.
    #[must_use]
    pub fn to_document(&self) -> Value {
        let mut document = self.object.clone();
        document["metadata"]["namespace"] = self.namespace.as_str().into();
        document
    }

    /// Returns the Secrets with which the pods of this service account pull their images.
    #[must_use]
    pub fn pull_secrets(&self) -> Vec<ObjectName> {
        pull_secrets_of(&self.name, &self.object)
    }

    /// Returns `true` for a Service that claims addresses. It could divert any traffic of a cluster's pods
    /// (CVE-2020-8554).
    pub(super) fn has_external_addresses(&self) -> bool {
        self.name.is_core("Service") && items(&self.object["spec"], "externalIPs").next().is_some()
    }

    pub(super) fn pack(
        &self,
        namespace: &Namespace,
        app: &AppName,
        need: Need,
        salt: Salt,
    ) -> Result<Parcel, ParcelError> {
        let mut object = self.object.clone();
        // A pod sees only the data. A label with a chart's version must not replace its copies.
        if need == Need::NamedByPod && !self.name.is_service_account() {
            object["metadata"] = json!({ "name": self.name.name });
        }
        Parcel::pack(namespace, app, &object, salt)
    }
}

/// Returns the pull secrets of `object`, if it is a service account.
pub(super) fn pull_secrets_of(name: &ObjectName, object: &Value) -> Vec<ObjectName> {
    if !name.is_service_account() {
        return Vec::new();
    }
    let names = items(object, "imagePullSecrets").filter_map(|(_, secret)| secret["name"].as_str());
    names.map(ObjectName::secret).filter(ObjectName::is_well_formed).take(super::OBJECTS_MAX).collect()
}

impl fmt::Debug for GivenObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GivenObject({} in {})", self.name, self.namespace)
    }
}
