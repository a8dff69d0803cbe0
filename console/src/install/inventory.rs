//! Finds what CODECO has created in a cluster, and tells it from what holds data.

use std::collections::BTreeSet;
use std::fmt;

use kube::core::ObjectMeta;

use super::cluster::Cluster;
use super::objects::{GUARD, InstallComponent, TOKEN_SECRET};
use crate::failure::Failure;

/// An API version and a kind.
pub(super) type Kind = (&'static str, &'static str);

const RBAC: &str = "rbac.authorization.k8s.io/v1";
const ADMISSION: &str = "admissionregistration.k8s.io/v1";
pub(super) const CLAIM: Kind = ("v1", "PersistentVolumeClaim");
const DEFINITION: Kind = ("apiextensions.k8s.io/v1", "CustomResourceDefinition");
const SECRET: Kind = ("v1", "Secret");
const BUDGET: Kind = ("policy/v1", "PodDisruptionBudget");
const SERVICE: Kind = ("v1", "Service");
/// The kinds in the charts, those that run pods first.
const CHART_KINDS: [Kind; 18] = [
    ("apps/v1", "DaemonSet"),
    ("apps/v1", "StatefulSet"),
    ("apps/v1", "Deployment"),
    ("networking.k8s.io/v1", "Ingress"),
    ("networking.k8s.io/v1", "NetworkPolicy"),
    ("scheduling.k8s.io/v1", "PriorityClass"),
    ("v1", "ConfigMap"),
    ("v1", "ResourceQuota"),
    ("v1", "ServiceAccount"),
    (ADMISSION, "ValidatingAdmissionPolicyBinding"),
    (ADMISSION, "ValidatingAdmissionPolicy"),
    (RBAC, "ClusterRoleBinding"),
    (RBAC, "ClusterRole"),
    (RBAC, "RoleBinding"),
    (RBAC, "Role"),
    BUDGET,
    SECRET,
    SERVICE,
];
/// The built-in kinds that are propagated by default. Others go with the revisions that own them.
const PROPAGATED_KINDS: [Kind; 7] = [
    ("networking.k8s.io/v1", "Ingress"),
    ("networking.k8s.io/v1", "NetworkPolicy"),
    ("v1", "ConfigMap"),
    ("v1", "ServiceAccount"),
    SECRET,
    SERVICE,
    ("apps/v1", "ControllerRevision"),
];

const NAME: &str = "app.kubernetes.io/name";
const MANAGED: &str = "app.kubernetes.io/managed-by=codeco";
pub(super) const PROPAGATED: &str = "codeco.he-codeco.eu/carried";

/// An object of the cluster.
#[derive(Debug, Clone)]
pub(super) struct Object {
    pub(super) kind: Kind,
    pub(super) metadata: ObjectMeta,
}

impl Object {
    pub(super) fn name(&self) -> &str {
        self.metadata.name.as_deref().unwrap_or_default()
    }

    fn label(&self, key: &str) -> &str {
        self.metadata.labels.as_ref().and_then(|labels| labels.get(key)).map_or("", String::as_str)
    }

    pub(super) fn runs_pods(&self) -> bool {
        ["DaemonSet", "StatefulSet", "Deployment"].contains(&self.kind.1)
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind.1.to_lowercase(), self.name())?;
        self.metadata.namespace.iter().try_for_each(|namespace| write!(f, " in {namespace}"))
    }
}

pub(super) fn list(cluster: &Cluster, kinds: &[Kind], labels: &str) -> Result<Vec<Object>, Failure> {
    let mut objects = Vec::new();
    for kind in kinds.iter().copied() {
        objects.extend(cluster.list(kind, labels)?.into_iter().map(|metadata| Object { kind, metadata }));
    }
    Ok(objects)
}

fn named(cluster: &Cluster, kind: Kind, name: &str) -> Result<Vec<Object>, Failure> {
    let found = cluster.all_named(kind.0, kind.1, name)?;
    Ok(found.into_iter().map(|object| Object { kind, metadata: object.metadata }).collect())
}

/// Returns the component whose chart has a name such as `codeco-hub-2`.
fn component_named(name: &str) -> Option<InstallComponent> {
    match name {
        GUARD | "codeco-node-agent" => Some(InstallComponent::Agent),
        _ if name.starts_with("codeco-hub") => Some(InstallComponent::Hub),
        _ => None,
    }
}

/// Returns the objects of a component's installation, whether Helm or `codeco install` has made it.
pub(super) fn installation(cluster: &Cluster, component: InstallComponent) -> Result<Vec<Object>, Failure> {
    let mut objects = list(cluster, &CHART_KINDS, "app.kubernetes.io/part-of=codeco")?;
    objects.retain(|object| component_named(object.label(NAME)) == Some(component));
    let releases = list(cluster, &[SECRET], "owner=helm")?.into_iter();
    objects.extend(releases.filter(|release| component_named(release.label("name")) == Some(component)));
    let leases = list(cluster, &[("coordination.k8s.io/v1", "Lease")], "")?.into_iter();
    match component {
        InstallComponent::Hub => objects.extend(leases.filter(|lease| lease.name() == "codeco-hub")),
        InstallComponent::Agent => {
            objects.extend(leases.filter(|lease| lease.name().starts_with("codeco-lead-")));
            let topologies = list(cluster, &[("qos-scheduler.siemens.com/v1alpha1", "NetworkTopology")], "")?;
            objects.extend(topologies.into_iter().filter(|topology| topology.name() == "codeco"));
            objects.extend(named(cluster, SECRET, TOKEN_SECRET)?);
            objects.extend(named(cluster, DEFINITION, "edgeclusters.codeco.he-codeco.eu")?);
        }
    }
    Ok(objects)
}

/// Returns the pods that agents have created.
pub(super) fn pods(cluster: &Cluster) -> Result<Vec<Object>, Failure> {
    let mut pods = list(cluster, &[("v1", "Pod")], MANAGED)?;
    pods.extend(list(cluster, &[("v1", "Pod")], "codeco.he-codeco.eu/placeholder")?);
    Ok(pods)
}

/// Returns the other objects that agents have created for applications, except those that hold data.
pub(super) fn application_objects(cluster: &Cluster) -> Result<Vec<Object>, Failure> {
    let slices = [("discovery.k8s.io/v1", "EndpointSlice")];
    let mut objects = list(cluster, &slices, "endpointslice.kubernetes.io/managed-by=codeco.he-codeco.eu")?;
    objects.extend(list(cluster, &[BUDGET, SERVICE], MANAGED)?);
    objects.extend(list(cluster, &PROPAGATED_KINDS, PROPAGATED)?);
    Ok(objects)
}

/// Returns the objects that stay when these `components` and `removed` objects go.
pub(super) fn kept(
    cluster: &Cluster,
    components: &[InstallComponent],
    removed: &[Object],
) -> Result<Vec<Object>, Failure> {
    let mut kept = Vec::new();
    let mut namespaces: BTreeSet<_> = removed.iter().filter_map(|it| it.metadata.namespace.clone()).collect();
    let all_claims = list(cluster, &[CLAIM], "")?;
    if components.contains(&InstallComponent::Hub) {
        kept.extend(named(cluster, DEFINITION, "codecoapps.codeco.he-codeco.eu")?);
        kept.extend(list(cluster, &[("codeco.he-codeco.eu/v1alpha1", "CodecoApp")], "")?);
    }
    if components.contains(&InstallComponent::Agent) {
        namespaces.extend(cluster.list(("v1", "Namespace"), MANAGED)?.into_iter().filter_map(|it| it.name));
        let propagated = all_claims.iter().filter(|claim| !claim.label(PROPAGATED).is_empty());
        namespaces.extend(propagated.filter_map(|claim| claim.metadata.namespace.clone()));
    }
    let is_near =
        |claim: &Object| claim.metadata.namespace.as_ref().is_some_and(|it| namespaces.contains(it));
    kept.extend(all_claims.into_iter().filter(is_near));
    kept.extend(namespaces.into_iter().map(|name| Object {
        kind: ("v1", "Namespace"),
        metadata: ObjectMeta { name: Some(name), ..ObjectMeta::default() },
    }));
    Ok(kept)
}
