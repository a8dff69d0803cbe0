//! `spec.placement`: replica counts, placement constraints and partition behaviour. It extends the published
//! CRD, and every field is optional.

use std::collections::BTreeMap;

use bincode::{Decode, Encode};
use schemars::JsonSchema;
use serde::Serialize;

use super::autoscale::Autoscale;
use super::classes::{AdmitBy, ColdStart, DataPolicy, Each, OnReconnect, Partition};
use super::needs::SourceNeed;
use super::overrides::Override;
use super::rollout::Rollout;

/// Maximum number of replicas of one service.
pub const REPLICAS_PER_SERVICE_MAX: u32 = 256;
/// Maximum number of replicas of one application.
pub const REPLICAS_PER_APP_MAX: u32 = 1_000;
/// Default number of replicas of a service.
pub const REPLICAS_DEFAULT: u32 = 1;
/// Default number of a service's copies that may be unavailable at a time.
pub const MAX_UNAVAILABLE_DEFAULT: u32 = 1;
/// Maximum number of regions in `residency`.
pub(super) const RESIDENCY_MAX: usize = crate::demands::REGIONS_MAX;
/// Maximum number of labels in a selector.
pub const SELECTOR_LABELS_MAX: usize = 32;

/// Placement rules for all services, and per-service rules that override them field by field.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Placement {
    /// Rules for all services.
    #[serde(flatten)]
    pub all: PlacementRules,
    /// Rules by service name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub services: BTreeMap<String, PlacementRules>,
    /// Time for which the application's home may be unreachable before another member adopts the application.
    /// Defaults to never. Only allowed if no service uses `fence`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopt_after: Option<String>,
    /// The pace at which a change reaches the clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<Rollout>,
}

/// Placement constraints and partition behaviour of replicas.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PlacementRules {
    /// Number of replicas, 0 to [`REPLICAS_PER_SERVICE_MAX`]. Defaults to [`REPLICAS_DEFAULT`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u32>,
    /// Limits between which the number of replicas follows the load, in place of `replicas`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autoscale: Option<Autoscale>,
    /// One replica for each matching node, cluster or source, in place of `replicas`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub each: Option<Each>,
    /// Variables per location, keyed by `CLUSTER` or, with `each: node`, also by `CLUSTER/NODE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub values: Option<BTreeMap<String, BTreeMap<String, String>>>,
    /// Other images, resources or numbers of replicas for some clusters. A service's own entries come after those
    /// for all services, and later entries win.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overrides: Vec<Override>,
    /// Schedule of a job, in cron format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// IANA name of the time zone of the schedule, such as `Europe/Berlin`. Defaults to UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// Number of times that a failed run of a job is retried, 0 to 1000. Defaults to none with the restart policy
    /// `Never`, and to no limit with `OnFailure`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff_limit: Option<u32>,
    /// Time for which a copy must be healthy to count as ready. Defaults to a short delay without a probe,
    /// and to zero with one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_ready: Option<String>,
    /// Time for which a job may wait for cleaner electricity. Needs the profile `Greenness`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_within: Option<String>,
    /// True if running copies may move to a cluster with much cleaner electricity. Each stops before its
    /// successor starts. Needs the profile `Greenness`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follow_carbon: Option<bool>,
    /// Name of a `Placement` of Open Cluster Management, in the application's namespace, that selects the
    /// clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ocm_placement: Option<String>,
    /// Labels a cluster must have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_selector: Option<BTreeMap<String, String>>,
    /// Labels a node must have, in addition to the pod spec's `nodeSelector`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_selector: Option<BTreeMap<String, String>>,
    /// Devices and streams that each copy must reach, at most 8. A service's own list replaces that for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needs: Option<Vec<SourceNeed>>,
    /// Regions (`topology.kubernetes.io/region`) allowed to hold the service's copies and therefore its data.
    /// At most 16.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub residency: Option<Vec<String>>,
    /// Limits on the number of copies per node, zone and cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread: Option<Spread>,
    /// Behaviour of a copy while its node is cut off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_policy: Option<Partition>,
    /// Time for which an unreachable cluster keeps its right to run a replica. Defaults to no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_after: Option<String>,
    /// Selects the copy to keep if two exist after a partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_reconnect: Option<OnReconnect>,
    /// Start-up behaviour of a `fence` service after its whole cluster was down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cold_start: Option<ColdStart>,
    /// Behaviour of a replica with a claim or a host path when its node cannot run it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_policy: Option<DataPolicy>,
    /// Limit on the copies that an update or a drain may make unavailable at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disruption_budget: Option<DisruptionBudget>,
    /// Consent to be admitted to a node by learned use in place of the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admit_by: Option<AdmissionRules>,
}

/// The amounts by which the replicas of a service are admitted to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AdmissionRules {
    /// For CPU. With `use`, a copy that uses more than was learned may be slowed down or moved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu: Option<AdmitBy>,
    /// For memory. With `use`, a copy that uses more than was learned may be moved or evicted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<AdmitBy>,
}

/// Limit on the copies of a service that voluntary disruptions may make unavailable at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DisruptionBudget {
    /// Maximum number of unavailable copies, 0 to [`REPLICAS_PER_SERVICE_MAX`]. Defaults to
    /// [`MAX_UNAVAILABLE_DEFAULT`]. With 0, no copy is stopped before its replacement is ready; this is
    /// impossible for `fence` services, which must stop first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_unavailable: Option<u32>,
}

impl PlacementRules {
    /// Returns these rules, with unset fields taken from `general`.
    #[must_use]
    pub fn with_defaults(&self, general: &PlacementRules) -> PlacementRules {
        let has_own_count = self.replicas.is_some() || matches!(self.each, Some(Each::Node | Each::Source));
        PlacementRules {
            // `replicas` excludes `each` and `autoscale`, so setting one also overrides the other's default.
            replicas: self
                .replicas
                .or(general.replicas.filter(|_| self.each.is_none() && self.autoscale.is_none())),
            autoscale: self
                .autoscale
                .clone()
                .or_else(|| general.autoscale.clone().filter(|_| !has_own_count)),
            each: self.each.or(general.each.filter(|_| self.replicas.is_none())),
            values: self.values.clone().or_else(|| general.values.clone()),
            overrides: general.overrides.iter().chain(&self.overrides).cloned().collect(),
            schedule: self.schedule.clone().or_else(|| general.schedule.clone()),
            time_zone: self.time_zone.clone().or_else(|| general.time_zone.clone()),
            backoff_limit: self.backoff_limit.or(general.backoff_limit),
            min_ready: self.min_ready.clone().or_else(|| general.min_ready.clone()),
            start_within: self.start_within.clone().or_else(|| general.start_within.clone()),
            follow_carbon: self.follow_carbon.or(general.follow_carbon),
            ocm_placement: self.ocm_placement.clone().or_else(|| general.ocm_placement.clone()),
            cluster_selector: self.cluster_selector.clone().or_else(|| general.cluster_selector.clone()),
            node_selector: self.node_selector.clone().or_else(|| general.node_selector.clone()),
            needs: self.needs.clone().or_else(|| general.needs.clone()),
            residency: self.residency.clone().or_else(|| general.residency.clone()),
            spread: self.spread.or(general.spread),
            partition_policy: self.partition_policy.or(general.partition_policy),
            lost_after: self.lost_after.clone().or_else(|| general.lost_after.clone()),
            on_reconnect: self.on_reconnect.or(general.on_reconnect),
            cold_start: self.cold_start.or(general.cold_start),
            data_policy: self.data_policy.or(general.data_policy),
            disruption_budget: self.disruption_budget.or(general.disruption_budget),
            admit_by: self.admit_by.or(general.admit_by),
        }
    }
}

impl Placement {
    /// Returns the number of copies of `service` that may be unavailable at a time.
    #[must_use]
    pub fn max_unavailable(&self, service: &str) -> u32 {
        let budget = self.rules_for(service).disruption_budget;
        budget.and_then(|budget| budget.max_unavailable).unwrap_or(MAX_UNAVAILABLE_DEFAULT)
    }

    /// Returns the effective rules for `service`.
    #[must_use]
    pub fn rules_for(&self, service: &str) -> PlacementRules {
        self.services.get(service).map_or_else(|| self.all.clone(), |own| own.with_defaults(&self.all))
    }
}

/// Hard limits on the copies of one service per topology domain. Unset means no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, JsonSchema, Encode, Decode)]
#[serde(rename_all = "camelCase")]
pub struct Spread {
    /// Maximum copies per node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_per_node: Option<u32>,
    /// Maximum copies per cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_per_cluster: Option<u32>,
    /// Maximum copies per zone (node label `topology.kubernetes.io/zone`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_per_zone: Option<u32>,
}
