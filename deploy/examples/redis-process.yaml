# Debian's Redis on the runtime `process`. docs/reference/runtimes.md#run-a-database says how to prepare the
# nodes: each needs the package redis-server, the folder claims/default/redis and the file
# secrets/default/redis/password in its state.
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: redis
  labels:
    app.kubernetes.io/part-of: codeco-examples
spec:
  codecoapp-msspec:
    - serviceName: db
      podspec:
        securityContext:
          runAsUser: 999                    # the output of `id -u redis`
        volumes:
          - {name: data, persistentVolumeClaim: {claimName: redis}}
        containers:
          - name: redis
            command: [sh, -ec]
            # Settings come from standard input, which keeps the password off the command line. Without
            # `appendfsync always`, Redis acknowledges writes that a power cut loses.
            args:
              - |
                exec redis-server - <<END
                bind 127.0.0.1
                port 6379
                requirepass "$REDISCLI_AUTH"
                maxmemory $MAX_MEMORY
                appendonly yes
                appendfsync always
                save ""
                END
            workingDir: /var/lib/redis
            env:
              - {name: MAX_MEMORY, value: 32mb}
              - {name: REDISCLI_AUTH, valueFrom: {secretKeyRef: {name: redis, key: password}}}
            ports:
              - {containerPort: 6379}
            volumeMounts:
              - {name: data, mountPath: /var/lib/redis}
            readinessProbe:
              exec: {command: [redis-cli, -e, -h, 127.0.0.1, -p, "6379", ping]}     # fails while the data is loaded
              timeoutSeconds: 5
            resources:
              requests: {cpu: 250m, memory: 64Mi}
  placement:
    coldStart: alone                        # it cannot run elsewhere, so after a power cut it waits for no hub
