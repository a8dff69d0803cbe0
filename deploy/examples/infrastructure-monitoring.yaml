# Monitoring of public infrastructure: pictures are judged beside the cameras that take them, only findings travel.
#
#   inference (one beside each of three cameras) ──findings, 2 Mbit/s, best effort──▶ archive (in the cloud)
#
# KPI (our choice for this example; not measured elsewhere and not taken from a standard): three cameras are watched,
# each by a copy on its own node, and no picture leaves the region of the cameras.
#
# Runs as it is on the runtimes `process` (the commands) and on any that pulls images (busybox has the same commands).
# It wants three cameras of the class `street-camera` in sources/classes.yaml, on nodes in the region eu-edge that declare
# `--security Good`, and a cluster with the label tier=cloud: `codeco dev --clusters 3 --nodes 3` has them.
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: infrastructure-monitoring
  labels: {app.kubernetes.io/part-of: codeco-examples}
  annotations:
    codeco.he-codeco.eu/use-case: smart monitoring of public infrastructure
    codeco.he-codeco.eu/kpi: 3 cameras watched, each on a node of its own, all in region eu-edge
    codeco.he-codeco.eu/kpi-source: chosen for this example
spec:
  appName: infrastructure-monitoring
  qosClass: Silver
  securityClass: Good
  performanceProfile: Latency

  codecoapp-msspec:
    - serviceName: inference
      podspec:
        terminationGracePeriodSeconds: 5
        containers:
          - name: inference
            image: docker.io/library/busybox:1.37
            command: ["sh", "-c"]
            args:
              - |
                trap 'kill "$pause" 2>/dev/null; exit 0' TERM INT
                n=0
                while :; do
                  n=$((n + 1))
                  echo "camera $CODECO_SOURCE_ID: picture $n judged, $((n % 7)) findings"
                  sleep 3 & pause=$!
                  wait "$pause"
                done
            resources:
              requests: {cpu: 100m, memory: 16Mi}
      serviceChannels:
        - channelName: findings
          serviceClass: BESTEFFORT
          otherService: {serviceName: archive, port: 8080}
          advancedChannelSettings: {minBandwidth: "2M", maxDelay: "0.5"}

    - serviceName: archive
      podspec:
        terminationGracePeriodSeconds: 5
        containers:
          - name: archive
            image: docker.io/library/busybox:1.37
            command: ["sh", "-c"]
            args:
              - |
                trap 'kill "$pause" 2>/dev/null; exit 0' TERM INT
                while :; do
                  echo "archive: writes under token $CODECO_FENCING_TOKEN"
                  sleep 5 & pause=$!
                  wait "$pause"
                done
            resources:
              requests: {cpu: 50m, memory: 16Mi}

  placement:
    services:
      inference:
        replicas: 3
        needs: [{source: street-camera}]  # the class is exclusive: a camera each
        residency: [eu-edge]              # pictures of people stay in the region
        spread: {maxPerNode: 1}           # (KPI) one camera, one copy
        partitionPolicy: autonomous       # watches on while cut off
      archive:
        replicas: 1
        clusterSelector: {tier: cloud}
        partitionPolicy: fence            # one writer
