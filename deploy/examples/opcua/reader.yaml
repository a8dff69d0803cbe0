# OPC UA servers as sources, and a reader that follows them. Run opcua_sources.py on each node that may reach one.
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: SourceClass
metadata: {name: plc}
spec:
  folder: {}
  period: 10s
---
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: plc-reader}
spec:
  placement:
    needs: [{source: plc}]
  codecoapp-msspec:
  - serviceName: read
    podspec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: read
        image: busybox
        command: [sh, -c, 'echo "reading $CODECO_SOURCE_ID at $CODECO_SOURCE_ADDRESS"; exec sleep 1000000']
        resources: {requests: {cpu: 10m, memory: 16Mi}}
