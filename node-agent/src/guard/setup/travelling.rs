//! Secrets and config maps that have travelled with a copy.
//!
//! The agent adds their digests to the pod spec, which a guard of any release passes on unread. The init opens the
//! sealed parcels itself at each start, so their plain content is never on a disk, and ends with the container.

use std::collections::BTreeMap;

use codeco_fabric::parcels::ParcelStore;
use codeco_protocol::objects::{Digest, Need, Parcel};
use codeco_protocol::workload::WorkloadSpec;
use serde_json::Value;

use super::{CONFIG_MAPS, NodeFiles, SECRETS, file_name};

type Keys = BTreeMap<String, Vec<u8>>;

/// The field of the pod spec that has the digests, by kind and name.
pub(super) const FIELD: &str = "codecoContents";

/// Adds the digests of the secrets and config maps that travel with `spec` to its pod spec.
pub(crate) fn name_contents(spec: &mut WorkloadSpec) {
    let mut contents = Value::Null;
    for carried in spec.carried().into_iter().filter(|carried| carried.need == Need::NamedByPod) {
        let kind = match &carried.object {
            object if object.is_secret() => SECRETS,
            object if object.is_config_map() => CONFIG_MAPS,
            _ => continue,
        };
        contents[kind][carried.object.name.as_str()] = carried.digest.to_string().into();
    }
    if contents.is_null() {
        return;
    }
    if let Ok(mut pod @ Value::Object(_)) = serde_json::from_str::<Value>(&spec.pod_spec_json) {
        pod[FIELD] = contents;
        spec.pod_spec_json = pod.to_string();
    }
}

impl NodeFiles<'_> {
    /// Returns the keys of a secret or config map that has travelled. `None` if it has not, or if the node has its
    /// own of that name, which takes precedence.
    pub(super) fn travelled(&self, kind: &str, name: &Value) -> Result<Option<Keys>, String> {
        Ok(self.parcel(kind, name)?.map(|parcel| parcel.files()))
    }

    /// As [`Self::travelled`], for variables. The kubelet takes none from `binaryData`
    /// (`makeEnvironmentVariables` in kubernetes/pkg/kubelet/kubelet_pods.go).
    pub(super) fn travelled_variables(&self, kind: &str, name: &Value) -> Result<Option<Keys>, String> {
        Ok(self.parcel(kind, name)?.map(|parcel| {
            let (object, mut keys) = (parcel.object(), parcel.files());
            keys.retain(|key, _| object["binaryData"].get(key).is_none());
            keys
        }))
    }

    fn parcel(&self, kind: &str, name: &Value) -> Result<Option<Parcel>, String> {
        let text = file_name(name)?;
        let Some(digest) = self.contents[kind][text].as_str() else { return Ok(None) };
        if self.folder_of(kind, name)?.exists() {
            return Ok(None);
        }
        let digest = digest.parse::<Digest>().map_err(|error| format!("{kind}/{text}: {error}"))?;
        let parcel =
            ParcelStore::open(self.folder).get(digest).map_err(|error| format!("{kind}/{text}: {error}"))?;
        // A manifest can write the field too.
        let own = parcel.filter(|parcel| {
            let (namespace, app) = parcel.owner();
            namespace.as_str() == self.namespace && app.as_str() == self.app
        });
        own.map(Some).ok_or_else(|| format!("the content of {kind}/{text} has not reached this node"))
    }
}
