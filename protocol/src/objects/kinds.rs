//! The kinds of object that an application may list.

use serde_json::Value;

use super::{Carried, Need, ObjectName};

/// The kinds that are allowed unless the rules say otherwise, each with its group. None runs a pod or grants a
/// right.
const DEFAULT: [(&str, &str); 10] = [
    ("ConfigMap", ""),
    ("Secret", ""),
    ("ServiceAccount", ""),
    ("Service", ""),
    ("Ingress", "networking.k8s.io"),
    ("NetworkPolicy", "networking.k8s.io"),
    ("HTTPRoute", "gateway.networking.k8s.io"),
    ("GRPCRoute", "gateway.networking.k8s.io"),
    ("ServiceMonitor", "monitoring.coreos.com"),
    ("PodMonitor", "monitoring.coreos.com"),
];
/// Kinds of Kubernetes that have no namespace (`kubectl api-resources --namespaced=false`), so that they are
/// refused early. Any other fails at the edge, where objects are written only into the application's namespace.
const CLUSTER_SCOPED: [(&str, &str); 15] = [
    ("Namespace", ""),
    ("Node", ""),
    ("PersistentVolume", ""),
    ("MutatingWebhookConfiguration", "admissionregistration.k8s.io"),
    ("ValidatingAdmissionPolicy", "admissionregistration.k8s.io"),
    ("ValidatingAdmissionPolicyBinding", "admissionregistration.k8s.io"),
    ("ValidatingWebhookConfiguration", "admissionregistration.k8s.io"),
    ("CustomResourceDefinition", "apiextensions.k8s.io"),
    ("APIService", "apiregistration.k8s.io"),
    ("IngressClass", "networking.k8s.io"),
    ("RuntimeClass", "node.k8s.io"),
    ("ClusterRole", "rbac.authorization.k8s.io"),
    ("ClusterRoleBinding", "rbac.authorization.k8s.io"),
    ("PriorityClass", "scheduling.k8s.io"),
    ("StorageClass", "storage.k8s.io"),
];

impl ObjectName {
    /// Returns `true` for a Service.
    #[must_use]
    pub fn is_service(&self) -> bool {
        self.kind == "Service" && self.group().is_empty()
    }

    /// Returns `true` for a NetworkPolicy.
    #[must_use]
    pub fn is_network_policy(&self) -> bool {
        self.kind == "NetworkPolicy" && self.group() == "networking.k8s.io"
    }

    /// Returns `true` for a PersistentVolumeClaim.
    #[must_use]
    pub fn is_claim(&self) -> bool {
        self.kind == "PersistentVolumeClaim" && self.group().is_empty()
    }

    /// Returns `true` if applications may list this kind without a rule.
    #[must_use]
    pub fn is_of_default_kind(&self) -> bool {
        DEFAULT.contains(&(self.kind.as_str(), self.group()))
    }

    /// Returns `true` for a kind of Kubernetes that has no namespace.
    #[must_use]
    pub fn is_cluster_scoped(&self) -> bool {
        CLUSTER_SCOPED.contains(&(self.kind.as_str(), self.group()))
    }

    /// Returns the kind as rules name it: `Role.rbac.authorization.k8s.io`, or `Service` in the core group.
    #[must_use]
    pub fn qualified_kind(&self) -> String {
        match self.group() {
            "" => self.kind.clone(),
            group => format!("{}.{group}", self.kind),
        }
    }

    /// Returns `true` if the entry of a rule names this kind. The default kinds need no group there.
    fn is_of_kind(&self, entry: &str) -> bool {
        entry == self.qualified_kind() || (entry == self.kind && self.is_of_default_kind())
    }
}

/// Returns `true` if deleting an object may destroy data: a claim, a snapshot, or a custom resource that asks for
/// storage, whose operator may own claims through it. A wrong `true` only leaves an object behind.
#[must_use]
pub fn holds_data(object: &Value) -> bool {
    ObjectName::of(object).is_some_and(|name| {
        name.is_claim() || (!name.is_of_default_kind() && has_storage_field(&object["spec"]))
    })
}

fn has_storage_field(value: &Value) -> bool {
    match value {
        Value::Object(fields) => fields.iter().any(|(name, value)| {
            let name = name.to_ascii_lowercase();
            ["storage", "volumeclaim", "persisten"].iter().any(|part| name.contains(part))
                || has_storage_field(value)
        }),
        Value::Array(items) => items.iter().any(has_storage_field),
        _ => false,
    }
}

/// Checks an entry of `objectKinds` in the rules.
pub(crate) fn check_kind_entry(entry: &str) -> Result<(), String> {
    let (kind, group) = entry.split_once('.').unwrap_or((entry, ""));
    let is_valid = kind.starts_with(|first: char| first.is_ascii_uppercase())
        && super::is_word(kind, b"")
        && (kind == entry || super::is_word(group, b"-."));
    if !is_valid {
        return Err(format!(
            "found {entry:.80?}, expected a kind with its group, such as Certificate.cert-manager.io"
        ));
    }
    if CLUSTER_SCOPED.contains(&(kind, group)) {
        return Err(format!("found {entry:?}, expected a kind whose objects are in a namespace"));
    }
    Ok(())
}

/// Checks the kinds that travel with a service. `allowed` is the rule of its namespace, if it has one.
///
/// # Errors
/// The first object that may not travel, in words.
pub fn check_kinds(carried: &[Carried], allowed: Option<&[String]>) -> Result<(), String> {
    let is_allowed = |Carried { object, need, .. }: &&Carried| match (need, allowed) {
        (Need::NamedByPod, _) => object.is_secret() || object.is_config_map() || object.is_service_account(),
        (Need::Listed, None) => object.is_of_default_kind(),
        (Need::Listed, Some(entries)) => entries.iter().any(|entry| object.is_of_kind(entry)),
    };
    match carried.iter().find(|it| !is_allowed(it)) {
        None => Ok(()),
        Some(Carried { object, .. }) => Err(format!(
            "{object} may be propagated only if the fleet's rules have {} in the objectKinds of its namespace",
            object.qualified_kind()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::objects::Digest;

    fn is_allowed(api_version: &str, kind: &str, need: Need, rule: Option<&[&str]>) -> bool {
        let object = ObjectName { api_version: api_version.into(), kind: kind.into(), name: "a".into() };
        let rule: Option<Vec<String>> = rule.map(|entries| entries.iter().map(ToString::to_string).collect());
        check_kinds(&[Carried { object, digest: Digest::of(b""), need }], rule.as_deref()).is_ok()
    }

    #[test]
    fn rule_replaces_the_default_kinds_and_leaves_pods_their_own() {
        let rule = Some(&["Ingress", "Role.rbac.authorization.k8s.io"][..]);
        for (api_version, kind, by_default, by_rule) in [
            ("networking.k8s.io/v1", "Ingress", true, true),
            ("example.com/v1", "Ingress", false, false),
            ("v1", "Secret", true, false),
            ("rbac.authorization.k8s.io/v1", "Role", false, true),
            ("apps/v1", "Deployment", false, false),
        ] {
            assert_eq!(is_allowed(api_version, kind, Need::Listed, None), by_default, "{kind}");
            assert_eq!(is_allowed(api_version, kind, Need::Listed, rule), by_rule, "{kind}");
            assert_eq!(is_allowed(api_version, kind, Need::NamedByPod, rule), kind == "Secret", "{kind}");
        }
    }

    #[test]
    fn rule_names_no_pattern_and_no_kind_without_a_namespace() {
        for entry in
            ["*", "ingresses", "Role.", "Role.*", "Namespace", "ClusterRole.rbac.authorization.k8s.io"]
        {
            assert!(check_kind_entry(entry).is_err(), "{entry}");
        }
        assert_eq!(check_kind_entry("Certificate.cert-manager.io"), Ok(()));
    }
}
