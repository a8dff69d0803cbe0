//! Names that hub, agents and the installer share for the add-on of Open Cluster Management (OCM).

/// Name of the add-on, and of its `AddOnPlacementScore` in each cluster's namespace.
pub const ADDON: &str = "codeco";
/// Name of the Secret with a cluster's join token, in that cluster's namespace of OCM's hub.
pub const JOIN_SECRET: &str = "codeco-join";
/// Label and value of a `ManagedCluster` that runs no agents and gets applications as `ManifestWork`s.
pub const BY_MANIFEST_WORK: (&str, &str) = ("codeco.he-codeco.eu/delivery", "manifestwork");
/// Value of a [`placement_label`].
pub const SELECTED: &str = "selected";
const PLACEMENT_DOMAIN: &str = ".placement.codeco.he-codeco.eu/";

/// Returns the label of the clusters that a `Placement` has selected.
#[must_use]
pub fn placement_label(namespace: &str, name: &str) -> String {
    format!("{namespace}{PLACEMENT_DOMAIN}{name}")
}

/// Returns `true` for a [`placement_label`].
#[must_use]
pub fn is_placement_label(label: &str) -> bool {
    label.contains(PLACEMENT_DOMAIN)
}
