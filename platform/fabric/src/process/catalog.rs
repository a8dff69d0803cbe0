//! Every metric that a member exports. `docs/reference/metrics.md` is generated from this table.

use super::metrics::{MetricKind, MetricSpec};

// A row is `CONSTANT: kind "name" [labels], "members that export it", "help";`.
macro_rules! catalog {
    ($($constant:ident: $kind:ident $name:literal $labels:tt, $exporters:literal, $help:literal;)*) => {
        $(
            #[doc = $help]
            pub const $constant: MetricSpec = MetricSpec {
                name: $name,
                kind: MetricKind::$kind,
                labels: &$labels,
                exporters: $exporters,
                help: $help,
            };
        )*

        /// All metrics.
        pub const ALL: &[MetricSpec] = &[$($constant),*];
    };
}

catalog! {
    MEMBER_INFO: Gauge "member_info" ["member", "role", "cluster", "version"], "all",
        "Always 1; the labels identify the member.";
    READY: Gauge "ready" [], "all",
        "1 if the process is ready.";
    CERTIFICATE_RENEWAL_TIMESTAMP_SECONDS: Gauge "certificate_renewal_timestamp_seconds" [], "all",
        "Time at which the certificate is due for renewal, in seconds since 1970.";
    CERTIFICATE_EXPIRY_TIMESTAMP_SECONDS: Gauge "certificate_expiry_timestamp_seconds" [], "all",
        "Time at which the certificate expires, in seconds since 1970.";
    STATE_DISK_SIZE_BYTES: Gauge "state_disk_size_bytes" [], "all",
        "Size of the file system with the state folder.";
    STATE_DISK_FREE_BYTES: Gauge "state_disk_free_bytes" [], "all",
        "Free space of the file system with the state folder.";
    LINKS: Gauge "links" [], "all",
        "Connections to other members.";
    LINKS_RELAYED: Gauge "links_relayed" [], "all",
        "Connections to other members that go through a relay.";
    RELAY_PACKETS: Counter "relay_packets" ["result"], "all",
        "Relayed packets: forwarded for others, sent to a relay, or delivered by one.";
    RELAY_FORWARDED_BYTES: Counter "relay_forwarded_bytes" [], "all",
        "Bytes forwarded for others, including headers.";
    RELAY_PACKETS_DROPPED: Counter "relay_packets_dropped" ["reason"], "all",
        "Relayed packets that were dropped.";
    TRANSPORT_REFUSALS: Counter "transport_refusals" ["reason"], "all",
        "Connections and streams refused.";
    API_REFUSALS: Counter "api_refusals" ["reason"], "members with an API",
        "API requests and connections refused.";
    API_WATCH_STREAMS: Gauge "api_watch_streams" [], "all",
        "Open streams of changes.";
    CHANGES_DROPPED: Counter "changes_dropped" ["kind"], "all",
        "Changes of state that newer ones have pushed out of the member's log.";
    GOSSIP_MESSAGES_SENT: Counter "gossip_messages_sent" ["kind"], "all",
        "Gossip messages sent.";
    PASSED_REQUESTS: Counter "passed_requests" ["result"], "agents",
        "Requests that took a route through other agents: `answered`, `failed`, or `shed` because too many waited.";
    TUNNELS: Gauge "tunnels" [], "agents",
        "Commands of `exec` and connections of `port-forward` that are open at the node.";
    JOURNALD_DROPPED_LINES: Counter "journald_dropped_lines" [], "agents, with `--log-to-journald`",
        "Lines of containers that journald did not take. They are still in the containers' own logs.";
    SOURCE_CLASSES: Gauge "source_classes" [], "all",
        "Source classes that the member has and can read.";
    COMPLIANCE_RULE_FAILED: Gauge "compliance_rule_failed" ["rule"], "agents, with rules of compliance",
        "1 if the node fails the rule, 0 if it meets it.";
    PARCELS: Gauge "parcels" [], "all",
        "Contents of propagated objects that the member stores.";
    PARCELS_MISSING: Gauge "parcels_missing" [], "all",
        "Contents that the member needs and does not have yet.";
    PARCEL_FETCHES: Counter "parcel_fetches" ["result"], "all",
        "Tries to get a content from other members: `fetched` or `failed`.";
    PARCEL_REQUESTS: Counter "parcel_requests" ["result"], "all",
        "Requests of other members for a stored content: `given`, or `refused` because they have no part in its application.";
    IMAGES: Gauge "images" [], "agents, with the runtime `containers`",
        "Images that the agent holds on its node.";
    IMAGE_PULLS: Counter "image_pulls" [], "agents, with the runtime `containers`",
        "Images that the agent has pulled.";
    IMAGE_PULL_FAILURES: Counter "image_pull_failures" ["reason"], "agents, with the runtime `containers`",
        "Failed tries to get an image, by the reason that events name too.";
    IMAGE_REMOVALS: Counter "image_removals" [], "agents, with the runtime `containers`",
        "Unused images that the agent has removed to free disk space.";
    CONTROL_LETTERS: Counter "control_letters" ["result"], "all",
        "Batches of control messages sent.";
    ACTOR_MAILBOX_MESSAGES: Gauge "actor_mailbox_messages" ["actor"], "all",
        "Messages waiting for an actor.";
    ACTOR_MESSAGES_HANDLED: Counter "actor_messages_handled" ["actor"], "all",
        "Messages that an actor has handled. For a task without messages, its wake-ups.";
    ACTOR_MESSAGES_SHED: Counter "actor_messages_shed" ["actor"], "all",
        "Messages refused because a mailbox was full.";
    ACTOR_BUSY_SECONDS: Counter "actor_busy_seconds" ["actor"], "all",
        "Time that an actor has spent in its handler, with the message under way. A rate of 1 means that it never pauses.";
    ACTOR_FAILURES: Counter "actor_failures" ["actor"], "all",
        "Panics and errors that have ended an actor.";
    ACTOR_RESTARTS: Counter "actor_restarts" ["actor"], "all",
        "Restarts of an actor: after a failure, with its supervisor, or by an operator's order.";
    CLUSTER_NODES: Gauge "cluster_nodes" ["cluster"], "hubs, leaders",
        "Nodes enrolled in a cluster.";
    CLUSTER_NODES_READY: Gauge "cluster_nodes_ready" ["cluster"], "hubs, leaders",
        "Nodes of a cluster that accept replicas.";
    CLUSTER_NODE_LOST: Gauge "cluster_node_lost" ["cluster", "lost_node"], "hubs, leaders",
        "One sample for each node that does not answer its leader.";
    CLUSTER_BRAKE_ENGAGED: Gauge "cluster_brake_engaged" ["cluster"], "hubs, leaders",
        "1 if failover is suspended because most nodes went missing at once.";
    CLUSTER_REPLICAS: Gauge "cluster_replicas" ["cluster"], "hubs, leaders",
        "Replicas that a cluster is to run.";
    CLUSTER_REPLICAS_WITHOUT_SOURCE: Gauge "cluster_replicas_without_source" ["cluster"], "leaders",
        "Replicas whose copy stays although its source is gone or stale.";
    CLUSTER_SOURCE_BRAKE_ENGAGED: Gauge "cluster_source_brake_engaged" ["cluster", "class"], "leaders",
        "One sample for each class whose copies wait, because most of its sources were lost at once.";
    REPLICA_SOURCE_MOVES: Counter "replica_source_moves" [], "agents",
        "Replicas that the agent, as leader, has moved because their source was gone or stale.";
    CLUSTER_CPU_FREE_CORES: Gauge "cluster_cpu_free_cores" ["cluster"], "hubs, leaders",
        "CPU of a cluster's ready nodes that is not reserved.";
    CLUSTER_MEMORY_FREE_BYTES: Gauge "cluster_memory_free_bytes" ["cluster"], "hubs, leaders",
        "Memory of a cluster's ready nodes that is not reserved.";
    CLUSTER_POWER_WATTS: Gauge "cluster_power_watts" ["cluster"], "leaders",
        "Power of a cluster's living nodes that know theirs, as each has last published it.";
    CLUSTER_HEARD_SECONDS: Gauge "cluster_heard_seconds" ["cluster"], "hubs",
        "Time since the last sign of life from a cluster's leader.";
    ADDON_CLUSTERS: Gauge "addon_clusters" ["state"], "hubs, as an add-on",
        "Clusters with the add-on of Open Cluster Management, by the state of their agents.";
    ADDON_UPDATE_STOPPED: Gauge "addon_update_stopped" [], "hubs, as an add-on",
        "1 while an update of the add-on's agents has stopped; `codeco doctor` has the reason.";
    APP_REPLICAS: Gauge "app_replicas" ["app_namespace", "app"], "homes",
        "Desired replicas of an application, without jobs that have finished or wait for their time.";
    APP_REPLICAS_READY: Gauge "app_replicas_ready" ["app_namespace", "app"], "homes",
        "Ready replicas of an application. While its health is unknown, those last reported as ready.";
    APP_REPLICAS_AWAITING_DATA: Gauge "app_replicas_awaiting_data" ["app_namespace", "app"], "homes",
        "Replicas that do not run, because the node of their data cannot take them.";
    APP_ROLLED_BACK: Gauge "app_rolled_back" ["app_namespace", "app"], "homes",
        "1 from an automatic rollback of an application until its next change.";
    APP_HEALTH: Gauge "app_health" ["app_namespace", "app", "health"], "homes",
        "1 for the health of an application: Healthy, Progressing, Degraded, Failed or Unknown.";
    APP_PROBLEM: Gauge "app_problem" ["app_namespace", "app", "reason"], "homes",
        "1 for the reason of each problem of an application.";
    APP_RUNS: Counter "app_runs" ["app_namespace", "app", "app_service", "result"], "agents",
        "Runs of a job that have ended on this node.";
    APP_LAST_SUCCESS_TIMESTAMP_SECONDS: Gauge "app_last_success_timestamp_seconds"
        ["app_namespace", "app", "app_service"], "agents",
        "Time at which a run of a job last succeeded on this node, in seconds since 1970.";
    APP_LAST_FAILURE_TIMESTAMP_SECONDS: Gauge "app_last_failure_timestamp_seconds"
        ["app_namespace", "app", "app_service"], "agents",
        "Time at which a run of a job last failed on this node, in seconds since 1970.";
    REPLICA_RUNS_TWICE: Gauge "replica_runs_twice" ["app_namespace", "app", "app_replica", "copies"], "homes",
        "One sample for each fence replica that has two copies.";
    REPLICA_CPU_SECONDS: Counter "replica_cpu_seconds" ["app_namespace", "app", "app_replica"], "agents",
        "CPU time of a replica's copy, as of the node's last reading.";
    REPLICA_CPU_THROTTLED_SECONDS: Counter "replica_cpu_throttled_seconds" ["app_namespace", "app", "app_replica"], "agents",
        "Time for which its CPU limit has held a copy back.";
    REPLICA_MEMORY_WORKING_SET_BYTES: Gauge "replica_memory_working_set_bytes" ["app_namespace", "app", "app_replica"], "agents",
        "Memory that a copy uses, less the file cache that the kernel would drop first.";
    REPLICA_MEMORY_PEAK_BYTES: Gauge "replica_memory_peak_bytes" ["app_namespace", "app", "app_replica"], "agents",
        "The highest working set that the agent has seen of a copy.";
    REPLICA_MEMORY_KILLS: Counter "replica_memory_kills" ["app_namespace", "app", "app_replica"], "agents",
        "Kills in a copy for lack of memory.";
    REPLICA_CPU_PROMISED_CORES: Gauge "replica_cpu_promised_cores" ["app_namespace", "app", "app_replica"], "agents",
        "CPU that the node has set aside for a copy. It is below the request only with admission by use.";
    REPLICA_MEMORY_PROMISED_BYTES: Gauge "replica_memory_promised_bytes" ["app_namespace", "app", "app_replica"], "agents",
        "Memory that the node has set aside for a copy.";
    REPLICA_CPU_REQUESTED_CORES: Gauge "replica_cpu_requested_cores" ["app_namespace", "app", "app_replica"], "agents",
        "CPU that a copy requests.";
    REPLICA_MEMORY_REQUESTED_BYTES: Gauge "replica_memory_requested_bytes" ["app_namespace", "app", "app_replica"], "agents",
        "Memory that a copy requests.";
    SCALER_REPLICAS: Gauge "scaler_replicas" ["app_namespace", "app", "app_service"], "leaders",
        "Replicas of a scaled service that run or start in the cluster.";
    SCALER_REPLICAS_READY: Gauge "scaler_replicas_ready" ["app_namespace", "app", "app_service"], "leaders",
        "Those of them that are ready.";
    SCALER_REPLICAS_MAX: Gauge "scaler_replicas_max" ["app_namespace", "app", "app_service"], "leaders",
        "The most replicas that a scaled service may have in the cluster.";
    SCALER_LOAD_REPLICAS: Gauge "scaler_load_replicas" ["app_namespace", "app", "app_service"], "leaders",
        "The load of a scaled service, as the number of replicas that it would use fully. Absent while it is unknown.";
    SCALER_START_SECONDS: Gauge "scaler_start_seconds" ["app_namespace", "app", "app_service"], "leaders",
        "The usual time from the order for a replica until it is ready.";
    SCALER_PROBLEM: Gauge "scaler_problem" ["app_namespace", "app", "app_service", "reason"], "leaders",
        "1 while a scaled service cannot follow its load; the reason is that of the condition `ScalingActive`.";
    SCALER_CHANGES: Counter "scaler_changes" ["app_namespace", "app", "app_service", "direction"], "leaders",
        "Changes of the number of replicas under this leader: `up`, `down`, or `wake` for a channel.";
    FEDERATION_ROUNDS: Counter "federation_rounds" ["result"], "hubs and leaders that aggregate",
        "Federated rounds that the member has begun, by their end: summed, too_few_sites, dropped_out, implausible or voted_down.";
    FEDERATION_TRAININGS: Counter "federation_trainings" ["result"], "leaders that federate",
        "Runs of the trainer's process: done or failed.";
    FEDERATION_BYTES: Counter "federation_bytes" ["direction"], "members that federate",
        "Bytes of the calls and answers of federated rounds, sent or received.";
    USAGE_PROFILES: Gauge "usage_profiles" ["history"], "members that learn",
        "Services whose usage the member knows: for less than a day (short), less than a week (partial), or a \
         week (whole).";
    USAGE_PEAK_CPU_CORES: Gauge "usage_peak_cpu_cores" ["app_namespace", "app", "app_service"], "leaders",
        "The most CPU that one copy of a service is expected to use in a week.";
    USAGE_PEAK_MEMORY_BYTES: Gauge "usage_peak_memory_bytes" ["app_namespace", "app", "app_service"], "leaders",
        "The most memory that one copy of a service is expected to use in a week.";
    NODE_REASONS_MISSED: Counter "node_reasons_missed" [], "agents",
        "Copies for which the node could not fetch or store the decision that placed them.";
    NODE_CPU_CORES: Gauge "node_cpu_cores" [], "agents",
        "CPU offered to replicas.";
    NODE_CPU_FREE_CORES: Gauge "node_cpu_free_cores" [], "agents",
        "CPU not reserved by replicas.";
    NODE_MEMORY_BYTES: Gauge "node_memory_bytes" [], "agents",
        "Memory offered to replicas.";
    NODE_MEMORY_FREE_BYTES: Gauge "node_memory_free_bytes" [], "agents",
        "Memory not reserved by replicas.";
    NODE_LOAD_RATIO: Gauge "node_load_ratio" ["resource"], "agents",
        "Share of the machine's CPU and memory in use during the last load step.";
    SOURCES: Gauge "sources" ["class", "state"], "agents",
        "Sources that the node lists: `fresh`, `stale`, `gone` or `unknown`.";
    SOURCES_LEFT_OUT: Gauge "sources_left_out" ["class"], "agents",
        "Sources that the node does not list, because it has too many or cannot read them.";
    SOURCE_CONNECTOR_BLIND: Gauge "source_connector_blind" ["class"], "agents",
        "1 while the node cannot tell the state of a class's sources.";
    SOURCE_CONNECTOR_FAILURES: Counter "source_connector_failures" ["class"], "agents",
        "Panics, errors and hangs after which a class's connector was restarted.";
    CHANNEL_UP: Gauge "channel_up" ["app_namespace", "app", "channel"], "agents",
        "0 if no receiver of a channel is known, or none answers.";
    CHANNEL_CONNECTIONS: Gauge "channel_connections" ["app_namespace", "app", "channel"], "agents",
        "Open connections and UDP flows of a channel that begins on this node.";
    CHANNEL_CONNECTIONS_FAILED: Counter "channel_connections_failed" ["app_namespace", "app", "channel"], "agents",
        "Connections and UDP flows that were refused, reached no receiver or were broken off.";
    CHANNEL_CONNECTIONS_FORBIDDEN: Counter "channel_connections_forbidden" ["app_namespace", "app", "channel"], "agents",
        "Connections that residency has refused or ended.";
    CHANNEL_SENT_BYTES: Counter "channel_sent_bytes" ["app_namespace", "app", "channel"], "agents",
        "Bytes towards a channel's receivers.";
    CHANNEL_RECEIVED_BYTES: Counter "channel_received_bytes" ["app_namespace", "app", "channel"], "agents",
        "Bytes back from them.";
    CHANNEL_CONNECTIONS_LOST: Counter "channel_connections_lost" ["app_namespace", "app", "channel", "reason"], "agents",
        "The failed connections and UDP flows of a channel, by reason.";
    CHANNEL_DATAGRAMS_DROPPED: Counter "channel_datagrams_dropped" ["app_namespace", "app", "channel", "reason"], "agents",
        "Datagrams that a channel has dropped in either direction, by reason.";
    NODE_POWER_WATTS: Gauge "node_power_watts" ["source"], "agents",
        "Recent power draw of the node.";
    NODE_ENERGY_JOULES: Counter "node_energy_joules" ["source"], "agents",
        "Energy used by the node.";
    APP_ENERGY_JOULES: Counter "app_energy_joules" ["app_namespace", "app", "source"], "agents",
        "Energy used by an application on this node.";
    SERVICE_ENERGY_JOULES: Counter "service_energy_joules" ["app_namespace", "app", "app_service"], "agents",
        "Energy used by a service on this node.";
    NODE_IDLE_ENERGY_JOULES: Counter "node_idle_energy_joules" [], "agents",
        "Energy of the node that no application has used.";
    CARBON_INTENSITY: Gauge "carbon_intensity_grams_per_kwh" [], "agents",
        "Carbon intensity of the node's electricity.";
    NODE_CARBON_GRAMS: Counter "node_carbon_grams" [], "agents",
        "Carbon dioxide equivalents of the node's energy, while the intensity was known.";
    SERVICE_CARBON_GRAMS: Counter "service_carbon_grams" ["app_namespace", "app", "app_service"], "agents",
        "The part of a service on this node.";
    NODE_IDLE_CARBON_GRAMS: Counter "node_idle_carbon_grams" [], "agents",
        "The part of no application.";
    ENERGY_READ_FAILURES: Counter "energy_read_failures" [], "agents",
        "Failed readings of the energy source.";
    ENERGY_GAPS: Counter "energy_gaps" [], "agents",
        "Intervals whose energy could not be counted.";
    REMOTE_WRITE_SAMPLES: Counter "remote_write_samples" ["result"], "agents",
        "Samples that were sent, refused by the receiver, or dropped from a full backlog.";
    REMOTE_WRITE_FAILURES: Counter "remote_write_failures" [], "agents",
        "Failed attempts to store or send samples; an event has the reason.";
    REMOTE_WRITE_BACKLOG_SECONDS: Gauge "remote_write_backlog_seconds" [], "agents",
        "Time covered by the samples that wait on disk.";
    REMOTE_WRITE_SERIES_LEFT_OUT: Gauge "remote_write_series_left_out" [], "agents",
        "Chosen series beyond the limit of fifty.";
    TRACE_SPANS: Counter "trace_spans" ["result"], "all, with traces on",
        "Spans that were sent, refused by the receiver, or dropped because too many waited.";
    TRACE_SPANS_WAITING: Gauge "trace_spans_waiting" [], "all, with traces on",
        "Spans that wait in memory for the receiver.";
    TRACE_EXPORT_FAILURES: Counter "trace_export_failures" [], "all, with traces on",
        "Requests with spans that have failed; an event has the reason.";
}

/// The metrics that a lead sends by remote write, unless others are chosen.
pub const OF_A_SITE: [MetricSpec; 9] = [
    CLUSTER_NODES,
    CLUSTER_NODES_READY,
    CLUSTER_BRAKE_ENGAGED,
    CLUSTER_REPLICAS,
    CLUSTER_CPU_FREE_CORES,
    CLUSTER_MEMORY_FREE_BYTES,
    CLUSTER_POWER_WATTS,
    CARBON_INTENSITY,
    CLUSTER_NODE_LOST,
];

/// The only series that a private cluster writes to a remote server.
pub const OF_A_PRIVATE_SITE: [MetricSpec; 8] = [
    CLUSTER_NODES,
    CLUSTER_NODES_READY,
    CLUSTER_BRAKE_ENGAGED,
    CLUSTER_REPLICAS,
    CLUSTER_CPU_FREE_CORES,
    CLUSTER_MEMORY_FREE_BYTES,
    CARBON_INTENSITY,
    CLUSTER_NODE_LOST,
];

#[cfg(test)]
mod tests {
    use super::*;

    /// The page is written by hand up to this line, and generated after it.
    const MARK: &str = "<!-- Generated from platform/fabric/src/process/catalog.rs by a test. -->\n\n";

    /// Name and type, as Prometheus stores them.
    fn exported(metric: &MetricSpec) -> (String, &'static str) {
        (metric.exported_name(), if metric.kind == MetricKind::Gauge { "gauge" } else { "counter" })
    }

    #[test]
    fn metrics_of_every_release_keep_their_types_and_labels() {
        let releases = [
            include_str!("../../../../tests/released/9b392f5/metrics.txt"),
            include_str!("../../../../tests/released/35b26b3/metrics.txt"),
            include_str!("../../../../tests/released/9a2661a/metrics.txt"),
        ];
        for line in releases.into_iter().flat_map(str::lines) {
            // A line is a name, a type, then the labels, as the release with that commit id exported them.
            let words: Vec<&str> = line.split(' ').collect();
            let metric = ALL.iter().find(|metric| exported(metric) == (words[0].to_owned(), words[1]));
            assert_eq!(metric.map(|metric| metric.labels), Some(&words[2..]), "{line}");
        }
    }

    #[test]
    fn metrics_page_lists_the_metrics_and_alerts_of_today() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/metrics.md");
        let written = std::fs::read_to_string(path).unwrap();
        let mut page = format!("{}{MARK}", written.split_once(MARK).unwrap().0);
        page += "| Metric | Type | Labels | Exported by | Meaning |\n|---|---|---|---|---|\n";
        for metric in ALL {
            let ((name, kind), labels) = (exported(metric), metric.labels.join(", "));
            page += &format!("| `{name}` | {kind} | {labels} | {} | {} |\n", metric.exporters, metric.help);
        }
        if std::env::var_os("CODECO_WRITE_DOCS").is_some() {
            std::fs::write(path, &page).unwrap();
        }
        let renew = "CODECO_WRITE_DOCS=1 cargo test --lib _page_";
        assert_eq!(std::fs::read_to_string(path).unwrap(), page, "write it anew: {renew}");
        let rules = include_str!("../../../../deploy/monitoring/rules.yaml");
        for alert in rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
            let runbook = format!("runbook: docs/operations/runbooks.md#{}\n", alert.to_lowercase());
            assert!(rules.contains(&runbook), "{alert} names no runbook");
            assert!(
                include_str!("../../../../docs/operations/runbooks.md").contains(&format!("## {alert}\n")),
                "{alert}"
            );
        }
    }
}
