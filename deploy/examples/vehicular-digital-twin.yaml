# A digital twin of road users that follows them: the roadside unit they talk to (`gateway`) is where they are, the twin
# has to be near it.
#
#   gateway (on the road) ◀──5 Mbit/s, at most 40 ms, ASSURED──▶ twin
#
# To move: change both selectors of `gateway` (stretch-1 to stretch-2, say) and apply again. The gateway is placed there,
# and the twin, which is bound to it by an ASSURED channel with a limit of delay and has no labels of its own, is placed
# anew after it: `codeco explain app/vehicular-digital-twin` shows the delay.
#
# KPI (our choice for this example): one-way delay between twin and gateway of at most 40 ms, before and after a move.
#
# Wants nodes with the label codeco.he-codeco.eu/position, a declared link, and a radio of the class `roadside-radio` in
# sources/classes.yaml: `codeco dev` has them.
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: vehicular-digital-twin
  labels: {app.kubernetes.io/part-of: codeco-examples}
  annotations:
    codeco.he-codeco.eu/use-case: vehicular digital twin for safe urban mobility
    codeco.he-codeco.eu/kpi: at most 40 ms one way between twin and gateway, before and after a move
    codeco.he-codeco.eu/kpi-source: chosen for this example
spec:
  appName: vehicular-digital-twin
  qosClass: Gold
  securityClass: Medium
  performanceProfile: Latency

  codecoapp-msspec:
    - serviceName: gateway
      podspec:
        terminationGracePeriodSeconds: 5
        containers:
          - name: gateway
            image: docker.io/library/busybox:1.37
            command: ["sh", "-c"]
            args:
              - |
                trap 'kill "$pause" 2>/dev/null; exit 0' TERM INT
                while :; do
                  echo "gateway: road users seen at $CODECO_SOURCE_DEVICE"
                  sleep 2 & pause=$!
                  wait "$pause"
                done
            resources:
              requests: {cpu: 50m, memory: 16Mi}
      serviceChannels:
        - channelName: positions
          serviceClass: ASSURED
          otherService: {serviceName: twin, port: 8080}
          advancedChannelSettings: {minBandwidth: "5M", maxDelay: "40ms"}   # (KPI)

    - serviceName: twin
      podspec:
        terminationGracePeriodSeconds: 5
        containers:
          - name: twin
            image: docker.io/library/busybox:1.37
            command: ["sh", "-c"]
            args:
              - |
                trap 'kill "$pause" 2>/dev/null; exit 0' TERM INT
                while :; do
                  echo "twin: under token $CODECO_FENCING_TOKEN"
                  sleep 2 & pause=$!
                  wait "$pause"
                done
            resources:
              requests: {cpu: 200m, memory: 32Mi}

  placement:
    services:
      gateway:
        replicas: 1
        partitionPolicy: fence
        clusterSelector: {site: edge-1}
        nodeSelector: {codeco.he-codeco.eu/position: stretch-1}   # where the road users are now
        needs: [{source: roadside-radio}]
      twin:
        replicas: 1
        partitionPolicy: fence            # two twins would contradict each other
