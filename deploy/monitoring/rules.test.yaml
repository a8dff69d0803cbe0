# promtool test rules deploy/monitoring/rules.test.yaml
rule_files:
- rules.yaml
evaluation_interval: 1m
tests:
# Hub and lead both tell of a node that is lost for ten minutes.
- interval: 1m
  input_series:
  - series: codeco_cluster_node_lost{cluster="edge-1", lost_node="node-2", instance="hub"}
    values: _x2 1x10 _x10
  - series: codeco_cluster_node_lost{cluster="edge-1", lost_node="node-2", instance="lead"}
    values: _x2 1x10 _x10
  - series: codeco_member_info{role="hub", instance="hub"}
    values: 1x30
  alert_rule_test:
  - eval_time: 2m
    alertname: CodecoNodeLost
  - eval_time: 5m
    alertname: CodecoNodeLost
    exp_alerts:
    - exp_labels: {severity: warning, cluster: edge-1, lost_node: node-2}
      exp_annotations:
        runbook: docs/operations/runbooks.md#codeconodelost
        summary: Node edge-1/node-2 does not answer.
        description: "Its replicas are placed elsewhere. Start it again; if it is gone for good: codeco node forget edge-1/node-2"
  - eval_time: 25m
    alertname: CodecoNodeLost
  - eval_time: 25m
    alertname: CodecoHubsDown
# A cluster that one of two hubs still hears is not silent.
- interval: 1m
  input_series:
  - series: codeco_cluster_heard_seconds{cluster="edge-1", instance="hub-1"}
    values: 0+60x10
  - series: codeco_cluster_heard_seconds{cluster="edge-1", instance="hub-2"}
    values: 1x10
  - series: codeco_cluster_heard_seconds{cluster="edge-2", instance="hub-1"}
    values: 0+60x10
  - series: codeco_cluster_brake_engaged{cluster="edge-1", instance="hub-1"}
    values: 0 0 1x8
  - series: codeco_replica_runs_twice{app_namespace="shop", app="db", app_replica="main-0", copies="on a and on b", instance="hub-1"}
    values: _ 1 stale
  alert_rule_test:
  - eval_time: 5m
    alertname: CodecoRunsTwice
    exp_alerts:
    - exp_labels: {severity: critical, app_namespace: shop, app: db, app_replica: main-0, copies: on a and on b}
      exp_annotations:
        runbook: docs/operations/runbooks.md#codecorunstwice
        summary: Replica db/main-0 may run once only, and has run on a and on b.
        description: "Check what both have written. Whether it still does, and why: codeco get events"
  - eval_time: 5m
    alertname: CodecoClusterSilent
    exp_alerts:
    - exp_labels: {severity: warning, cluster: edge-2}
      exp_annotations:
        runbook: docs/operations/runbooks.md#codecoclustersilent
        summary: No hub has reached the leader of cluster edge-2 for more than a minute.
        description: The cluster goes on by itself. Look at its uplink, and at the power of its site.
  - eval_time: 5m
    alertname: CodecoBrakeEngaged
    exp_alerts:
    - exp_labels: {severity: critical, cluster: edge-1}
      exp_annotations:
        runbook: docs/operations/runbooks.md#codecobrakeengaged
        summary: Most nodes of cluster edge-1 went missing at once, and their replicas wait for them.
        description: "They are not placed elsewhere until enough nodes are back, or somebody who knows that they are gone says: codeco brake release edge-1"
  - eval_time: 6m
    alertname: CodecoHubsDown
    exp_alerts:
    - exp_labels: {severity: warning, role: hub}
      exp_annotations:
        runbook: docs/operations/runbooks.md#codecohubsdown
        summary: No hub is scraped.
        description: Clusters go on by themselves, and agents listed in a context answer codeco. Only joining needs a hub.
# Replicas, readiness, disks, certificates, energy.
- interval: 1m
  input_series:
  - series: codeco_app_replicas{app_namespace="default", app="grid", instance="hub"}
    values: 3x20
  - series: codeco_app_replicas_ready{app_namespace="default", app="grid", instance="hub"}
    values: 3 3 1x18
  - series: codeco_app_replicas{app_namespace="default", app="fine", instance="hub"}
    values: 2x20
  - series: codeco_app_replicas_ready{app_namespace="default", app="fine", instance="hub"}
    values: 2x20
  - series: codeco_ready{instance="a"}
    values: 0x20
  - series: codeco_ready{instance="b"}
    values: 1x20
  - series: codeco_state_disk_free_bytes{instance="a"}
    values: 5x20
  - series: codeco_state_disk_size_bytes{instance="a"}
    values: 100x20
  - series: codeco_state_disk_free_bytes{instance="b"}
    values: 50x20
  - series: codeco_state_disk_size_bytes{instance="b"}
    values: 100x20
  - series: codeco_app_last_failure_timestamp_seconds{app_namespace="default", app="backup", app_service="dump"}
    values: 60x80
  # Renewal at the first minute and the end at the eleventh: overdue from the sixth.
  - series: codeco_certificate_renewal_timestamp_seconds{instance="a"}
    values: 60x20
  - series: codeco_certificate_expiry_timestamp_seconds{instance="a"}
    values: 660x20
  - series: codeco_energy_read_failures_total{instance="a"}
    values: 0+2x20
  - series: codeco_energy_read_failures_total{instance="b"}
    values: 0 1x19
  alert_rule_test:
  - eval_time: 10m
    alertname: CodecoReplicasMissing
    exp_alerts:
    - exp_labels: {severity: warning, app_namespace: default, app: grid}
      exp_annotations:
        runbook: docs/operations/runbooks.md#codecoreplicasmissing
        summary: 2 replicas of default/grid do not run.
        description: codeco explain app/grid -n default says why.
  - eval_time: 10m
    alertname: CodecoRunFailed
    exp_alerts:
    - exp_labels: {severity: warning, app_namespace: default, app: backup, app_service: dump}
      exp_annotations:
        runbook: docs/operations/runbooks.md#codecorunfailed
        summary: A run of default/backup/dump has failed in the last hour.
        description: codeco get runs app/backup -n default says how.
  - eval_time: 70m
    alertname: CodecoRunFailed
  - eval_time: 10m
    alertname: CodecoNotReady
    exp_alerts:
    - exp_labels: {severity: warning, instance: a}
      exp_annotations:
        runbook: docs/operations/runbooks.md#codeconotready
        summary: The member at a is not ready.
        description: Its /readyz says why, and so does codeco doctor.
  - eval_time: 15m
    alertname: CodecoDiskAlmostFull
    exp_alerts:
    - exp_labels: {severity: warning, instance: a}
      exp_annotations:
        runbook: docs/operations/runbooks.md#codecodiskalmostfull
        summary: The disk with the state of a has 5% left.
        description: A member that cannot write its journal promises nothing new.
  - eval_time: 5m
    alertname: CodecoCertificateNotRenewed
  - eval_time: 7m
    alertname: CodecoCertificateNotRenewed
    exp_alerts:
    - exp_labels: {severity: warning, instance: a}
      exp_annotations:
        runbook: docs/operations/runbooks.md#codecocertificatenotrenewed
        summary: The certificate of a should have been renewed by now.
        description: codeco get certs says what stands in the way. An expired member may only renew its certificate.
  - eval_time: 15m
    alertname: CodecoEnergyUnread
    exp_alerts:
    - exp_labels: {severity: info, instance: a}
      exp_annotations:
        runbook: docs/operations/runbooks.md#codecoenergyunread
        summary: The energy of a cannot be read.
        description: codeco describe node/NAME says why. Counts of Kepler go on meanwhile, and are made up for.
# An application that uses 30 W on one node and 12 W on another; a node without a figure does not count as zero.
- interval: 1m
  input_series:
  - series: codeco_app_energy_joules_total{app_namespace="default", app="grid", source="kepler", instance="a"}
    values: 0+1800x10
  - series: codeco_app_energy_joules_total{app_namespace="default", app="grid", source="curve", instance="b"}
    values: 0+720x10
  - series: codeco_node_power_watts{source="kepler", job="codeco", instance="a"}
    values: 80x10
  - series: codeco_node_power_watts{source="curve", job="codeco", instance="b"}
    values: 40x10
  - series: codeco_member_info{cluster="edge-1", member="a", job="codeco", instance="a"}
    values: 1x10
  - series: codeco_member_info{cluster="edge-1", member="b", job="codeco", instance="b"}
    values: 1x10
  - series: codeco_member_info{cluster="edge-2", member="c", job="codeco", instance="c"}
    values: 1x10
  promql_expr_test:
  - expr: app:codeco_app_power_watts:rate5m
    eval_time: 10m
    exp_samples:
    - labels: app:codeco_app_power_watts:rate5m{app_namespace="default", app="grid"}
      value: 42
  - expr: cluster:codeco_node_power_watts:sum
    eval_time: 10m
    exp_samples:
    - labels: cluster:codeco_node_power_watts:sum{cluster="edge-1"}
      value: 120
# Samples that are sent raise no alert.
- interval: 1m
  input_series:
  - series: codeco_remote_write_samples_total{result="sent", instance="a"}
    values: 0+8x20
  - series: codeco_remote_write_samples_total{result="refused", instance="a"}
    values: 0x10 480x10
  alert_rule_test:
  - eval_time: 9m
    alertname: CodecoSamplesRefused
  - eval_time: 15m
    alertname: CodecoSamplesRefused
    exp_alerts:
    - exp_labels: {severity: warning, result: refused, instance: a}
      exp_annotations:
        runbook: docs/operations/runbooks.md#codecosamplesrefused
        summary: Samples of a were refused, and are lost.
        description: The agent's log has the receiver's answer. Its out-of-order window must cover the longest cut.
# Requests that fail raise an alert only if none gets through.
- interval: 1m
  input_series:
  - series: codeco_remote_write_failures_total{instance="refused"}
    values: 0+1x40
  - series: codeco_remote_write_samples_total{result="sent", instance="refused"}
    values: 0x40
  - series: codeco_remote_write_failures_total{instance="shaky"}
    values: 0+1x40
  - series: codeco_remote_write_samples_total{result="sent", instance="shaky"}
    values: 0+8x40
  alert_rule_test:
  - eval_time: 10m
    alertname: CodecoSamplesUnsent
  - eval_time: 20m
    alertname: CodecoSamplesUnsent
    exp_alerts:
    - exp_labels: {severity: warning, instance: refused}
      exp_annotations:
        runbook: docs/operations/runbooks.md#codecosamplesunsent
        summary: Remote write of refused fails.
        description: codeco doctor says why. Samples that wait are dropped after seven days.
# The query of docs/operations/monitoring.md leaves out a leader that has died without ending its series.
- interval: 1m
  input_series:
  - series: codeco_cluster_nodes{cluster="edge-1", member="dead"}
    values: 3 3
  - series: codeco_cluster_nodes_ready{cluster="edge-1", member="dead"}
    values: 3 3
  - series: codeco_cluster_nodes{cluster="edge-1", member="next"}
    values: _ _ 3 3
  - series: codeco_cluster_nodes_ready{cluster="edge-1", member="next"}
    values: _ _ 2 2
  promql_expr_test:
  - expr: codeco_cluster_nodes_ready and on (fleet, cluster, member) topk by (fleet, cluster) (1, timestamp(codeco_cluster_nodes))
    eval_time: 3m
    exp_samples:
    - labels: codeco_cluster_nodes_ready{cluster="edge-1", member="next"}
      value: 2
# A scaler's problem is one alert, also when its reason and its leader change.
- interval: 1m
  input_series:
  - series: codeco_scaler_problem{app_namespace="shop", app="a", app_service="web", reason="SignalPartial", instance="one"}
    values: 1 1 1 stale
  - series: codeco_scaler_problem{app_namespace="shop", app="a", app_service="web", reason="SignalMissing", instance="two"}
    values: _ _ _ 1 1 1 1 stale
  alert_rule_test:
  - eval_time: 4m
    alertname: CodecoScalingImpaired
  - eval_time: 6m
    alertname: CodecoScalingImpaired
    exp_alerts:
    - exp_labels: {severity: warning, app_namespace: shop, app: a, app_service: web}
      exp_annotations:
        runbook: docs/operations/runbooks.md#codecoscalingimpaired
        summary: Service shop/a/web cannot follow its load.
        description: codeco explain app/a -n shop says why.
  - eval_time: 8m
    alertname: CodecoScalingImpaired
