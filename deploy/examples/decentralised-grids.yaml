# Demand-side management in a decentralised grid: many small meters and one balancer per site, at little energy.
#
#   meter (twelve) ──100 kbit/s, best effort──▶ balancer (one in each of two clusters)
#
# KPI (our choice for this example): all copies together may draw at most 5 % of the fleet's power at full load, and
# all data stay in the grid's region.
#
# Wants twelve sources of the class `meter` in sources/classes.yaml, and places with topology.kubernetes.io/region=eu-edge
# and declared power: `codeco dev --clusters 3 --nodes 3` has them.
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: decentralised-grids
  labels: {app.kubernetes.io/part-of: codeco-examples}
  annotations:
    codeco.he-codeco.eu/use-case: demand-side management in decentralised grids
    codeco.he-codeco.eu/kpi: at most 5 % of the fleet's power at full load, all copies in region eu-edge
    codeco.he-codeco.eu/kpi-source: chosen for this example
spec:
  appName: decentralised-grids
  complianceClass: High
  appEnergyLimit: "5"                     # (KPI)
  performanceProfile: Greenness

  codecoapp-msspec:
    - serviceName: meter
      podspec:
        terminationGracePeriodSeconds: 5
        containers:
          - name: meter
            image: docker.io/library/busybox:1.37
            command: ["sh", "-c"]
            args:
              - |
                trap 'kill "$pause" 2>/dev/null; exit 0' TERM INT
                n=0
                while :; do
                  n=$((n + 1))
                  echo "meter $CODECO_SOURCE_ID: reading $n: $((230 + (n + CODECO_INDEX) % 3)) V"
                  sleep 10 & pause=$!
                  wait "$pause"
                done
            resources:
              requests: {cpu: 10m, memory: 4Mi}
      serviceChannels:
        - channelName: readings
          serviceClass: BESTEFFORT
          otherService: {serviceName: balancer, port: 8080}
          advancedChannelSettings: {minBandwidth: "100k", maxDelay: "1"}

    - serviceName: balancer
      podspec:
        terminationGracePeriodSeconds: 5
        containers:
          - name: balancer
            image: docker.io/library/busybox:1.37
            command: ["sh", "-c"]
            args:
              - |
                trap 'kill "$pause" 2>/dev/null; exit 0' TERM INT
                while :; do
                  echo "balancer $CODECO_INDEX: demand is met"
                  sleep 5 & pause=$!
                  wait "$pause"
                done
            resources:
              requests: {cpu: 50m, memory: 16Mi}

  placement:
    residency: [eu-edge]                  # (KPI) for every service
    partitionPolicy: autonomous           # the grid goes on while it is cut off
    services:
      meter: {replicas: 12, needs: [{source: meter, maxAge: 60s}]}   # the class is exclusive: a meter each
      balancer: {replicas: 2, spread: {maxPerCluster: 1}}
