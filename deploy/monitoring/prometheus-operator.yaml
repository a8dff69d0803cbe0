# For clusters with Prometheus' operator: kubectl apply -f deploy/monitoring/prometheus-operator.yaml
#
# Pods of agents and hubs are scraped where they serve /metrics, at a port named `http` (--http 0.0.0.0:7401).
# kube-prometheus-stack uses both objects only if they have its label: kubectl label -f FILE release=RELEASE
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: codeco
  labels:
    app.kubernetes.io/part-of: codeco
spec:
  # Without this, only pods in the namespace of this object are found.
  namespaceSelector:
    any: true
  selector:
    matchLabels:
      app.kubernetes.io/part-of: codeco
  podMetricsEndpoints:
  - port: http
    path: /metrics
    interval: 30s
---
# The rules of rules.yaml.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: codeco
  labels:
    app.kubernetes.io/part-of: codeco
spec:
  groups:
  - name: codeco-energy
    rules:
    # Watts, by application, over all nodes it runs on.
    - record: app:codeco_app_power_watts:rate5m
      expr: sum by (app_namespace, app) (rate(codeco_app_energy_joules_total[5m]))
    # Watts, by cluster, of the nodes that know theirs.
    - record: cluster:codeco_node_power_watts:sum
      expr: |
        sum by (cluster) (
          sum by (job, instance) (codeco_node_power_watts)
          * on (job, instance) group_left (cluster) codeco_member_info
        )
  - name: codeco-alerts
    rules:
    - alert: CodecoNodeLost
      expr: max by (cluster, lost_node) (codeco_cluster_node_lost) > 0
      for: 1m
      labels:
        severity: warning
      annotations:
        runbook: docs/operations/runbooks.md#codeconodelost
        summary: Node {{ $labels.cluster }}/{{ $labels.lost_node }} does not answer.
        description: >-
          Its replicas are placed elsewhere. Start it again; if it is gone for good:
          codeco node forget {{ $labels.cluster }}/{{ $labels.lost_node }}
    - alert: CodecoClusterSilent
      expr: min by (cluster) (codeco_cluster_heard_seconds) > 60
      for: 1m
      labels:
        severity: warning
      annotations:
        runbook: docs/operations/runbooks.md#codecoclustersilent
        summary: No hub has reached the leader of cluster {{ $labels.cluster }} for more than a minute.
        description: >-
          The cluster goes on by itself. Look at its uplink, and at the power of its site.
    - alert: CodecoRunsTwice
      expr: max by (app_namespace, app, app_replica, copies) (max_over_time(codeco_replica_runs_twice[15m])) > 0
      labels:
        severity: critical
      annotations:
        runbook: docs/operations/runbooks.md#codecorunstwice
        summary: Replica {{ $labels.app }}/{{ $labels.app_replica }} may run once only, and has run {{ $labels.copies }}.
        description: >-
          Check what both have written. Whether it still does, and why: codeco get events
    - alert: CodecoBrakeEngaged
      expr: max by (cluster) (codeco_cluster_brake_engaged) > 0
      for: 1m
      labels:
        severity: critical
      annotations:
        runbook: docs/operations/runbooks.md#codecobrakeengaged
        summary: Most nodes of cluster {{ $labels.cluster }} went missing at once, and their replicas wait for them.
        description: >-
          They are not placed elsewhere until enough nodes are back, or somebody who knows that they are gone says:
          codeco brake release {{ $labels.cluster }}
    - alert: CodecoReplicasMissing
      expr: |
        max by (app_namespace, app) (codeco_app_replicas)
          - max by (app_namespace, app) (codeco_app_replicas_ready) > 0
      for: 5m
      labels:
        severity: warning
      annotations:
        runbook: docs/operations/runbooks.md#codecoreplicasmissing
        summary: "{{ $value }} replicas of {{ $labels.app_namespace }}/{{ $labels.app }} do not run."
        description: >-
          codeco explain app/{{ $labels.app }} -n {{ $labels.app_namespace }} says why.
    - alert: CodecoScalingImpaired
      expr: max by (app_namespace, app, app_service) (codeco_scaler_problem) > 0
      for: 5m
      labels:
        severity: warning
      annotations:
        runbook: docs/operations/runbooks.md#codecoscalingimpaired
        summary: Service {{ $labels.app_namespace }}/{{ $labels.app }}/{{ $labels.app_service }} cannot follow its load.
        description: >-
          codeco explain app/{{ $labels.app }} -n {{ $labels.app_namespace }} says why.
    - alert: CodecoRunFailed
      expr: time() - max by (app_namespace, app, app_service) (codeco_app_last_failure_timestamp_seconds) < 3600
      labels:
        severity: warning
      annotations:
        runbook: docs/operations/runbooks.md#codecorunfailed
        summary: A run of {{ $labels.app_namespace }}/{{ $labels.app }}/{{ $labels.app_service }} has failed in the last hour.
        description: >-
          codeco get runs app/{{ $labels.app }} -n {{ $labels.app_namespace }} says how.
    - alert: CodecoNotReady
      expr: codeco_ready == 0
      for: 5m
      labels:
        severity: warning
      annotations:
        runbook: docs/operations/runbooks.md#codeconotready
        summary: The member at {{ $labels.instance }} is not ready.
        description: >-
          Its /readyz says why, and so does codeco doctor.
    - alert: CodecoHubsDown
      expr: absent(codeco_member_info{role="hub"})
      for: 5m
      labels:
        severity: warning
      annotations:
        runbook: docs/operations/runbooks.md#codecohubsdown
        summary: No hub is scraped.
        description: >-
          Clusters go on by themselves, and agents listed in a context answer codeco. Only joining needs a hub.
    - alert: CodecoDiskAlmostFull
      expr: codeco_state_disk_free_bytes / codeco_state_disk_size_bytes < 0.1
      for: 10m
      labels:
        severity: warning
      annotations:
        runbook: docs/operations/runbooks.md#codecodiskalmostfull
        summary: The disk with the state of {{ $labels.instance }} has {{ $value | humanizePercentage }} left.
        description: >-
          A member that cannot write its journal promises nothing new.
    # Half of the time between asking for a fresh certificate and the end of the old one has passed.
    - alert: CodecoCertificateNotRenewed
      expr: time() > (codeco_certificate_renewal_timestamp_seconds + codeco_certificate_expiry_timestamp_seconds) / 2
      labels:
        severity: warning
      annotations:
        runbook: docs/operations/runbooks.md#codecocertificatenotrenewed
        summary: The certificate of {{ $labels.instance }} should have been renewed by now.
        description: >-
          codeco get certs says what stands in the way. An expired member may only renew its certificate.
    - alert: CodecoEnergyUnread
      expr: increase(codeco_energy_read_failures_total[15m]) > 10
      labels:
        severity: info
      annotations:
        runbook: docs/operations/runbooks.md#codecoenergyunread
        summary: The energy of {{ $labels.instance }} cannot be read.
        description: >-
          codeco describe node/NAME says why. Counts of Kepler go on meanwhile, and are made up for.
    - alert: CodecoSamplesUnsent
      expr: >-
        increase(codeco_remote_write_failures_total[15m]) > 0
        unless ignoring (result) increase(codeco_remote_write_samples_total{result="sent"}[15m]) > 0
      for: 15m
      labels:
        severity: warning
      annotations:
        runbook: docs/operations/runbooks.md#codecosamplesunsent
        summary: Remote write of {{ $labels.instance }} fails.
        description: >-
          codeco doctor says why. Samples that wait are dropped after seven days.
    - alert: CodecoSamplesRefused
      expr: increase(codeco_remote_write_samples_total{result!="sent"}[1h]) > 0
      labels:
        severity: warning
      annotations:
        runbook: docs/operations/runbooks.md#codecosamplesrefused
        summary: Samples of {{ $labels.instance }} were {{ $labels.result }}, and are lost.
        description: >-
          The agent's log has the receiver's answer. Its out-of-order window must cover the longest cut.
