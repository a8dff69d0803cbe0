# Automation of buildings that must go on without anybody outside, for days: one copy in each building.
#
#   automation (one per cluster, two buildings) ──50 kbit/s, best effort──▶ dashboard
#
# KPI (our choice for this example): each of two buildings has its automation, and it runs on without a break while
# hub and other buildings cannot be reached.
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: smart-buildings
  labels: {app.kubernetes.io/part-of: codeco-examples}
  annotations:
    codeco.he-codeco.eu/use-case: automated application deployment for buildings
    codeco.he-codeco.eu/kpi: 2 buildings with automation of their own, running on while cut off
    codeco.he-codeco.eu/kpi-source: chosen for this example
spec:
  appName: smart-buildings
  appFailureTolerance: High               # a building must not depend on another one
  performanceProfile: Resilience

  codecoapp-msspec:
    - serviceName: automation
      podspec:
        terminationGracePeriodSeconds: 5
        containers:
          - name: automation
            image: docker.io/library/busybox:1.37
            command: ["sh", "-c"]
            args:
              - |
                trap 'kill "$pause" 2>/dev/null; exit 0' TERM INT
                n=0
                while :; do
                  n=$((n + 1))
                  echo "automation $CODECO_INDEX: step $n"
                  sleep 1 & pause=$!
                  wait "$pause"
                done
            resources:
              requests: {cpu: 50m, memory: 16Mi}
      serviceChannels:
        - channelName: reports
          serviceClass: BESTEFFORT
          otherService: {serviceName: dashboard, port: 8080}
          advancedChannelSettings: {minBandwidth: "50k", maxDelay: "5s"}

    - serviceName: dashboard
      podspec:
        terminationGracePeriodSeconds: 5
        containers:
          - name: dashboard
            image: docker.io/library/busybox:1.37
            command: ["sh", "-c"]
            args:
              - |
                trap 'kill "$pause" 2>/dev/null; exit 0' TERM INT
                while :; do
                  echo "dashboard: drawn"
                  sleep 5 & pause=$!
                  wait "$pause"
                done
            resources:
              requests: {cpu: 20m, memory: 8Mi}

  placement:
    partitionPolicy: autonomous
    services:
      automation:
        replicas: 2
        clusterSelector: {tier: edge}
        spread: {maxPerCluster: 1}        # (KPI) each building its own
      dashboard: {replicas: 1}
