//! The fields `spec.objects` and `spec.contents` of a manifest, and the objects that travel with each service.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::manifest::{CodecoApp, ServiceSpec};
use crate::ids::AppName;
use crate::objects::{Carried, Digest, GivenObject, Need, ObjectName, named_by_pod};

/// An object in the application's namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ListedObject {
    /// Group and version of the object, such as `networking.k8s.io/v1`.
    pub api_version: String,
    /// Kind of the object, such as `Ingress`.
    pub kind: String,
    /// Name of the object.
    pub name: String,
}

/// The content with which an object is propagated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PinnedObject {
    /// Group and version of the object.
    pub api_version: String,
    /// Kind of the object.
    pub kind: String,
    /// Name of the object.
    pub name: String,
    /// Digest of the content, 64 hexadecimal digits. That of a Secret tells nothing about its values.
    pub digest: String,
    /// The Secrets that a service account names as `imagePullSecrets`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pull_secrets: Vec<String>,
    /// The spec of a Service or NetworkPolicy as JSON, if calls between clusters depend on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<String>,
}

/// A ConfigMap or Secret of which another application in the namespace keeps its own content.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SharedObject {
    /// Kind and name, such as `Secret/db`.
    pub object: String,
    /// The other application.
    pub app: AppName,
    /// The comparison of its content with the one in the request.
    pub content: ContentComparison,
}

/// The result of comparing two applications' contents of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum ContentComparison {
    /// Keys or values differ.
    Different,
    /// The request changes the object, and this home does not have the other application's content.
    Unknown,
}

impl ListedObject {
    /// Returns the entry that lists `object`.
    #[must_use]
    pub fn new(object: &ObjectName) -> Self {
        let ObjectName { api_version, kind, name } = object.clone();
        Self { api_version, kind, name }
    }

    /// Returns the object's name.
    #[must_use]
    pub fn object(&self) -> ObjectName {
        let Self { api_version, kind, name } = self.clone();
        ObjectName { api_version, kind, name }
    }
}

impl PinnedObject {
    pub(crate) fn new(object: &ObjectName, digest: Digest, pull_secrets: &[ObjectName]) -> Self {
        let ObjectName { api_version, kind, name } = object.clone();
        let pull_secrets = pull_secrets.iter().map(|secret| secret.name.clone()).collect();
        Self { api_version, kind, name, digest: digest.to_string(), pull_secrets, network: None }
    }

    /// Returns the object's name.
    #[must_use]
    pub fn object(&self) -> ObjectName {
        ObjectName { api_version: self.api_version.clone(), kind: self.kind.clone(), name: self.name.clone() }
    }

    /// Returns the digest; `None` only in a manifest that fails [`CodecoApp::check`].
    #[must_use]
    pub fn parsed_digest(&self) -> Option<Digest> {
        self.digest.parse().ok()
    }
}

impl ServiceSpec {
    fn named_objects(&self) -> BTreeSet<ObjectName> {
        named_by_pod(&serde_json::to_value(&self.pod_spec).unwrap_or_default())
    }
}

impl CodecoApp {
    /// Returns the objects of `spec.objects`.
    #[must_use]
    pub fn listed_objects(&self) -> BTreeSet<ObjectName> {
        self.spec.objects.iter().map(ListedObject::object).collect()
    }

    /// Returns the objects that the manifest lists or that its pod specs name. The pull secrets of service accounts
    /// are not among them, because only the accounts name those.
    #[must_use]
    pub fn wanted_objects(&self) -> BTreeSet<ObjectName> {
        self.spec.services.iter().flat_map(ServiceSpec::named_objects).chain(self.listed_objects()).collect()
    }

    /// Returns those of `given` that belong to this application.
    #[must_use]
    pub fn objects_among<'a>(&self, given: &'a [GivenObject]) -> Vec<&'a GivenObject> {
        if given.is_empty() {
            return Vec::new();
        }
        let near = || given.iter().filter(|object| object.namespace() == self.metadata.namespace);
        let mut wanted = self.wanted_objects();
        let pull_secrets: Vec<ObjectName> = near()
            .filter(|object| wanted.contains(object.name()))
            .flat_map(GivenObject::pull_secrets)
            .collect();
        wanted.extend(pull_secrets);
        near().filter(|object| wanted.contains(object.name())).collect()
    }

    /// Returns the pinned objects that travel with `service`.
    pub(super) fn carried_by(&self, service: &ServiceSpec) -> Vec<Carried> {
        let Some(contents) = &self.spec.contents else { return Vec::new() };
        let mut carried = Vec::new();
        let needs = [(Need::NamedByPod, service.named_objects()), (Need::Listed, self.listed_objects())];
        for (need, mut names) in needs {
            let accounts = contents.iter().filter(|entry| names.contains(&entry.object()));
            let pull_secrets: Vec<ObjectName> =
                accounts.flat_map(|entry| &entry.pull_secrets).map(|name| ObjectName::secret(name)).collect();
            names.extend(pull_secrets);
            for object in names {
                let entry = contents.iter().find(|entry| entry.object() == object);
                if let Some(digest) = entry.and_then(PinnedObject::parsed_digest) {
                    carried.push(Carried { object, digest, need });
                }
            }
        }
        carried
    }
}
