# Wireless control of automated guided vehicles in a factory: one controller, close to the vehicles' access point.
#
#   vehicles (access point) ──1 Mbit/s, at most 20 ms, ASSURED──▶ controller ──the same──▶ vehicles
#
# KPI (our choice for this example): one-way delay of at most 20 ms, and never two controllers at a time.
#
# `vehicles` runs at the access point that has them, and the controller near it. To see them drive to another hall:
# `codeco dev plug vehicles/line-1 --node edge-2/node-3`.
#
# Wants a source of the class `vehicles` in sources/classes.yaml, and nodes that declare `--security Good` and a link:
# `codeco dev` has them.
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: agv-control
  labels: {app.kubernetes.io/part-of: codeco-examples}
  annotations:
    codeco.he-codeco.eu/use-case: wireless AGV control for flexible factories
    codeco.he-codeco.eu/kpi: at most 20 ms one way, never two controllers at a time
    codeco.he-codeco.eu/kpi-source: chosen for this example
spec:
  appName: agv-control
  qosClass: Gold
  securityClass: Good
  performanceProfile: Latency

  codecoapp-msspec:
    - serviceName: vehicles
      podspec:
        terminationGracePeriodSeconds: 2
        containers:
          - name: access-point
            image: docker.io/library/busybox:1.37
            command: ["sh", "-c"]
            args:
              - |
                trap 'kill "$pause" 2>/dev/null; exit 0' TERM INT
                while :; do
                  echo "vehicles of $CODECO_SOURCE_ID: positions sent"
                  sleep 1 & pause=$!
                  wait "$pause"
                done
            resources:
              requests: {cpu: 20m, memory: 8Mi}
      serviceChannels:
        - channelName: positions
          serviceClass: ASSURED
          otherService: {serviceName: controller, port: 8080}
          advancedChannelSettings: {frameSize: "1000", sendInterval: "8e-3", maxDelay: "20ms"}   # 1 Mbit/s (KPI)

    - serviceName: controller
      podspec:
        terminationGracePeriodSeconds: 2
        containers:
          - name: controller
            image: docker.io/library/busybox:1.37
            command: ["sh", "-c"]
            args:
              - |
                trap 'kill "$pause" 2>/dev/null; exit 0' TERM INT
                while :; do
                  echo "controller: steers under token $CODECO_FENCING_TOKEN"
                  sleep 1 & pause=$!
                  wait "$pause"
                done
            resources:
              requests: {cpu: 100m, memory: 16Mi}
      serviceChannels:
        - channelName: orders
          serviceClass: ASSURED
          otherService: {serviceName: vehicles, port: 8080}
          advancedChannelSettings: {minBandwidth: "1M", maxDelay: "20ms"}                          # (KPI)

  placement:
    partitionPolicy: fence                # (KPI) vehicles obey the highest token they have seen
    services:
      vehicles:
        clusterSelector: {site: edge-2}
        needs: [{source: vehicles, id: line-1}]
