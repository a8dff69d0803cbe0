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
    /// Rules by service name. They override the application's rules field by field.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub services: BTreeMap<String, PlacementRules>,
    /// Time that the application's home may be unreachable before a standby becomes its home. Defaults to never. An
    /// application with a `fence` service is never adopted (event `NotAdopted`); use `codeco take-over`. If the old
    /// home is only disconnected, both act until they reconnect, so a replica may run twice. The home with the latest
    /// apply or delete then stays, and the event `ChangeConflict` reports a concurrent change that was discarded. A
    /// deletion completes only when every standby has received it or has been removed with `codeco node forget`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub adopt_after: Option<String>,
    /// Staged rollout of changes across clusters. Defaults to no waves. Changing it replaces no replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<Rollout>,
}

/// Placement constraints and partition behaviour of replicas.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct PlacementRules {
    /// Number of replicas of a service in the whole fleet, 0 to [`REPLICAS_PER_SERVICE_MAX`]. Defaults to
    /// [`REPLICAS_DEFAULT`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u32>,
    /// Scales the service with its load, instead of `replicas`. The limits apply to the fleet, or to every
    /// cluster with `each: cluster`. Not allowed for jobs, `each: node` or `each: source`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autoscale: Option<Autoscale>,
    /// Runs one replica per matching `node` or `cluster`, or per `source` that meets the first need, instead
    /// of `replicas`. A node or cluster is identified by name and keeps its replica index, until more than
    /// 256 have lost their replica. A cordoned node keeps its replica and is updated after `uncordon`. A
    /// replica stops at once if its node or cluster is drained, removed, renamed or no longer has the labels,
    /// or if `each` changes. After a change of selectors it stops as part of the rollout, once the new
    /// version serves somewhere. Labels set by the fleet's rules take effect at the next change or drain.
    /// Above about 2,000 replicas, the application is too large to be backed up on standbys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub each: Option<Each>,
    /// Environment variables for all containers except init containers, keyed by `CLUSTER` or, with
    /// `each: node`, also by `CLUSTER/NODE`. Changing any value rolls out to all replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub values: Option<BTreeMap<String, BTreeMap<String, String>>>,
    /// Different images, resources or replica counts for some clusters. Later entries win field by field, and
    /// a service's entries come after the application's. A change replaces only the affected replicas, and
    /// waves consist only of their clusters; jobs and services that follow another are updated everywhere.
    /// Relabelling a cluster so that other container overrides match starts a rollout (event
    /// `OverridesChanged`). Placement and quotas count the overridden resources.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overrides: Vec<Override>,
    /// Schedule of a job: five cron fields as in a `CronJob`, a shortcut such as `@daily`, or `@every 10min`.
    /// Without it, a job runs at once. If both day fields are restricted, either may match. Sunday is 0 or 7.
    /// Steps restart with each pass of their field, so `*/90` in the minutes runs hourly. `@every` counts
    /// whole seconds from 1970, so `@every 1d` runs at midnight UTC. While it waits, the job is shown as
    /// `Scheduled`; in JSON its phase is `Finished`, with a `nextRunAt`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<String>,
    /// IANA time zone of the schedule, such as `Europe/Berlin`. Defaults to UTC. A time that daylight saving
    /// skips runs at the moment of the change, and a repeated time runs once. Schedules that match every hour
    /// keep their pace. The zone database is built in, so new rules arrive with an agent upgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// Number of retries of a failed job run, 0 to 1000. Defaults to none with the restart policy `Never`,
    /// and to no limit with `OnFailure`. The backoff doubles from 0.1s to 30s. With a limit, each retry on
    /// Kubernetes is a new pod; the `process` runtime restarts only the failed container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backoff_limit: Option<u32>,
    /// Time that a replica must be healthy to count as ready. Defaults to zero with a readiness or startup
    /// probe, and otherwise to 1s, or 3s for a pod. A replica that fails within 10s must outlast that attempt
    /// before it counts as ready again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_ready: Option<String>,
    /// Time that a job may wait for cleaner electricity. Requires the profile `Greenness`. By default a job
    /// starts at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_within: Option<String>,
    /// Lets running replicas move to a cluster with much cleaner electricity. The old copy stops first.
    /// Requires the profile `Greenness`. Defaults to false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follow_carbon: Option<bool>,
    /// Name of an Open Cluster Management `Placement` in the application's namespace that selects the
    /// clusters. It cannot be combined with `adoptAfter`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ocm_placement: Option<String>,
    /// Labels that a cluster must have (`--cluster-label`). Every cluster also has
    /// `codeco.he-codeco.eu/cluster` with its name. Without `each`, a replica whose cluster no longer matches
    /// moves only at its next update or drain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_selector: Option<BTreeMap<String, String>>,
    /// Labels that a node must have (`--label`), in addition to the pod spec's `nodeSelector`. The label
    /// `kubernetes.io/hostname` holds the node's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_selector: Option<BTreeMap<String, String>>,
    /// Devices and streams that each replica must reach, at most 8. A service's own list replaces the
    /// application's. Changing a need replaces the replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub needs: Option<Vec<SourceNeed>>,
    /// The 1 to 16 regions in which the service may run. They are compared with the label
    /// `topology.kubernetes.io/region` of the node, or else of its cluster. A service also inherits the
    /// regions of its sources. Defaults to anywhere.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub residency: Option<Vec<String>>,
    /// Hard limits on the replicas of a service per node, zone and cluster. Defaults to no limits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spread: Option<Spread>,
    /// Behaviour when a replica's node is unreachable. A `fence` replica stops when the node's lease
    /// expires, before its replacement starts. An `autonomous` replica keeps running beside its replacement
    /// until the node returns. Defaults to `fence` with `statefulSet` or with a persistent volume such as a
    /// claim or a host path, and otherwise to `autonomous`. Changing it stops each old copy first, which
    /// requires `maxUnavailable` above 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition_policy: Option<Partition>,
    /// Time that a cluster may be disconnected from the home before its replicas are placed in other clusters,
    /// without their data. Must be above zero, and defaults to never. The disconnected cluster stops its
    /// `fence` replicas first. Its `autonomous` replicas keep running; see `onReconnect`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_after: Option<String>,
    /// The copy to keep when a cluster returns after `lostAfter`. The default, `keepOriginal`, keeps the
    /// original, and `keepNewest` the replacement. `longestRunning` keeps the original unless it was
    /// rescheduled meanwhile. `bestScore` keeps the copy in the cluster with the larger share of free
    /// resources. While a kept original waits for the node with its data, the replacement serves. If the
    /// service has changed to `fence`, no new copy starts until the other is confirmed stopped or its cluster
    /// is declared lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_reconnect: Option<OnReconnect>,
    /// The way a `fence` service starts after its whole cluster was down. The default, `askHome`, waits until the
    /// home confirms that it has not moved. `alone` starts without the home and sets
    /// `CODECO_COLD_START=alone`; the service may then run twice if the cluster was declared lost or restored
    /// from a snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cold_start: Option<ColdStart>,
    /// Behaviour of a replica with data when its node cannot run it. The default, `stay`, waits for the node,
    /// also after preemption or scaling down and up. `leaveBehind` starts elsewhere without the data. Any
    /// writable claim or host path counts as data, except devices, sockets (by `type`, or untyped and ending
    /// in `.sock` or `.socket`) and paths under `/dev`, `/proc`, `/sys`, `/run` and `/var/run`. With `stay`,
    /// an update stops the old copy first, which requires `maxUnavailable` above 0, and does not begin if the
    /// new version does not fit the node. Rebalancing never moves a replica with data, and `followCarbon`
    /// does so only with `leaveBehind`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_policy: Option<DataPolicy>,
    /// Limits how many replicas an update, restart, drain or move may make unavailable at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disruption_budget: Option<DisruptionBudget>,
    /// Opts in to overcommit: with `use`, a node reserves the learned usage instead of the request. The
    /// reservation never exceeds the request, and limits are unchanged. The request still counts until there
    /// is a week of history, with `--learning off`, and on nodes that cannot measure or isolate replicas. A
    /// service's own setting replaces the application's as a whole. Changing it replaces the replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admit_by: Option<AdmissionRules>,
}

/// The amounts by which the replicas of a service are admitted to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AdmissionRules {
    /// Defaults to `request`. `use` reserves the mean of the week's hourly peaks, on a node where the peaks
    /// of all replicas fit in every hour. A replica that outgrows its node may be slowed down or moved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu: Option<AdmitBy>,
    /// Defaults to `request`. `use` reserves the week's peak plus 15%. A replica that outgrows its node may
    /// be moved or evicted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<AdmitBy>,
}

/// Limit on the copies of a service that voluntary disruptions may make unavailable at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DisruptionBudget {
    /// Maximum number of unavailable replicas, 0 to [`REPLICAS_PER_SERVICE_MAX`]. Defaults to
    /// [`MAX_UNAVAILABLE_DEFAULT`]. With 0, no copy stops before its replacement is ready, which is
    /// impossible for `fence` services. With `each` it counts per cluster. Otherwise it counts over the
    /// fleet, and failed or unreachable replicas use it up. Unready old copies are all replaced as soon as
    /// one new copy has been ready.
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
    /// Maximum replicas per node, 1 to 256.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_per_node: Option<u32>,
    /// Maximum replicas per cluster, 1 to 256.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_per_cluster: Option<u32>,
    /// Maximum replicas per zone, 1 to 256. Nodes without the label `topology.kubernetes.io/zone` are
    /// excluded. Simultaneous placements in two clusters of one zone can exceed the limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_per_zone: Option<u32>,
}
