# PostgreSQL from its usual image, with its data in a folder of one node. docs/install/linux.md has the steps.
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: postgresql
  labels:
    app.kubernetes.io/part-of: codeco-examples
spec:
  codecoapp-msspec:
    - serviceName: db
      podspec:
        terminationGracePeriodSeconds: 60
        volumes:
          - {name: data, persistentVolumeClaim: {claimName: postgresql}}
        containers:
          - name: postgres
            image: postgres:17
            env:
              - {name: POSTGRES_PASSWORD, valueFrom: {secretKeyRef: {name: postgresql, key: password}}}
            ports:
              - {containerPort: 5432}
            volumeMounts:
              - {name: data, mountPath: /var/lib/postgresql/data}
            readinessProbe:
              exec: {command: [pg_isready, --quiet, --host, 127.0.0.1]}   # the port is open during a recovery too
              timeoutSeconds: 5
            resources:
              requests: {cpu: 250m, memory: 256Mi}
              limits: {cpu: "1", memory: 512Mi}
  placement:
    coldStart: alone                        # it cannot run elsewhere, so after a power cut it waits for no hub
    spread: {maxPerNode: 1}                 # a second replica would write to the same folder
---
apiVersion: v1
kind: Secret
metadata:
  name: postgresql
stringData:
  password: change-me
