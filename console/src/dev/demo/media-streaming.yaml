# The demo of `codeco dev`, which fills in this machine's paths and ports and saves the result in its state folder.
#
#   browser ──▶ edge-cache ══ between clusters ══▶ transcoder ──▶ origin
#
# Each replica is an HTTP server. It listens on its node's address, and calls the next service through a channel.
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: media-streaming
spec:
  qosClass: Gold
  performanceProfile: Latency
  codecoapp-msspec:
    - serviceName: origin
      podspec:
        containers:
          - name: origin
            command: &server {{command}}
            args: ["$(POD_IP):{{origin}}"]
            env: &address
              - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            ports: [{name: http, containerPort: {{origin}}}]
            # No readiness probe: callers have no other origin, so its period would only lengthen a failover.
            resources:
              requests: {cpu: 50m, memory: 16Mi}

    - serviceName: transcoder
      podspec:
        containers:
          - name: transcoder
            command: *server
            args: ["$(POD_IP):{{transcoder}}", --upstream=ORIGIN, --text=1080p]
            env: *address
            ports: [{name: http, containerPort: {{transcoder}}}]
            readinessProbe: &probe {tcpSocket: {port: http}, periodSeconds: 1}
            resources:
              requests: {cpu: 100m, memory: 16Mi}
      serviceChannels:
        - channelName: source
          serviceClass: ASSURED
          otherService: {serviceName: origin, port: {{origin}}}
          advancedChannelSettings: {minBandwidth: 25M}

    - serviceName: edge-cache
      podspec:
        containers:
          - name: cache
            command: *server
            args: ["$(POD_IP):{{cache}}", --upstream=TRANSCODER]
            env: *address
            ports: [{name: http, containerPort: {{cache}}}]
            readinessProbe: *probe
            resources:
              requests: {cpu: 50m, memory: 16Mi}
      serviceChannels:
        - channelName: renditions
          otherService: {serviceName: transcoder, port: {{transcoder}}}

  placement:
    services:
      origin: {replicas: 1, clusterSelector: {site: edge-1}, partitionPolicy: fence}
      transcoder: {replicas: {{replicas}}, clusterSelector: {site: edge-1}}
      edge-cache: {replicas: {{replicas}}, clusterSelector: {site: {{cache-site}}}}
