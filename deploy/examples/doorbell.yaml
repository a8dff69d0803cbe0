# Work that follows its sources: `watcher` runs where a camera is plugged in, and `counter` where the stream of
# visitors arrives. Their classes are in sources/classes.yaml, and `codeco dev` plays one source of each:
#
#   codeco dev plug camera/front --node edge-1/node-2    # the watcher follows
#   codeco dev pause visitors/entrance                   # `codeco explain app/doorbell` says how old the data are
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: doorbell
  labels: {app.kubernetes.io/part-of: codeco-examples}
spec:
  codecoapp-msspec:
    - serviceName: watcher
      podspec:
        terminationGracePeriodSeconds: 2
        containers:
          - name: watcher
            image: docker.io/library/busybox:1.37
            command: ["sh", "-c"]
            args:
              - |
                trap 'kill "$pause" 2>/dev/null; exit 0' TERM INT
                while :; do
                  echo "watching camera $CODECO_SOURCE_ID at $CODECO_SOURCE_DEVICE"
                  sleep 5 & pause=$!
                  wait "$pause"
                done
            resources:
              requests: {cpu: 50m, memory: 16Mi}

    - serviceName: counter
      podspec:
        terminationGracePeriodSeconds: 2
        containers:
          - name: counter
            image: docker.io/library/busybox:1.37
            command: ["sh", "-c"]
            args:
              - |
                trap 'kill "$pause" 2>/dev/null; exit 0' TERM INT
                while :; do
                  echo "counting the visitors of $CODECO_SOURCE_ADDRESS"
                  sleep 5 & pause=$!
                  wait "$pause"
                done
            resources:
              requests: {cpu: 20m, memory: 8Mi}

  placement:
    services:
      watcher:
        needs: [{source: camera}]
      counter:
        needs: [{source: visitors, maxAge: 10s}]
