# Debian's PostgreSQL on the runtime `process`. docs/reference/runtimes.md#run-a-database says how to prepare
# the nodes: each needs the package postgresql, the folder claims/default/postgresql and the file
# secrets/default/postgresql/password in its state.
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
        securityContext:
          runAsUser: 999                    # the output of `id -u postgres`; the server refuses root
        terminationGracePeriodSeconds: 60
        volumes:
          - {name: data, persistentVolumeClaim: {claimName: postgresql}}
        containers:
          - name: postgres
            command: [sh, -ec]
            # The first start makes the database under another name, so that an interrupted one leaves none.
            # `exec` makes the server the main process, which gets the signal.
            args:
              - |
                if [ ! -e "$PGDATA" ]; then
                  rm -rf "$PGDATA.new"
                  printf '%s\n' "$PGPASSWORD" |
                    initdb --pgdata="$PGDATA.new" --auth=scram-sha-256 --pwfile=/dev/stdin --encoding=UTF8 --no-locale
                  mv "$PGDATA.new" "$PGDATA"
                fi
                exec postgres -h "$PGHOST" -c unix_socket_directories= -c shared_buffers="$SHARED_BUFFERS"
            workingDir: /var/lib/postgresql
            env:
              - {name: PATH, value: "/usr/lib/postgresql/15/bin:/usr/bin:/bin"}     # the files belong to this version
              - {name: PGDATA, value: /var/lib/postgresql/data}
              - {name: PGHOST, value: 127.0.0.1}      # channels arrive here
              - {name: PGPORT, value: "5432"}
              - {name: SHARED_BUFFERS, value: 32MB}
              - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: postgresql, key: password}}}
            ports:
              - {containerPort: 5432}
            volumeMounts:
              - {name: data, mountPath: /var/lib/postgresql}
            readinessProbe:
              exec: {command: [pg_isready, --quiet]}  # the port is open during a recovery too
              timeoutSeconds: 5
            lifecycle:
              stopSignal: SIGINT                      # after SIGTERM it waits for its clients to leave
            resources:
              requests: {cpu: 500m, memory: 256Mi}
  placement:
    coldStart: alone                        # it cannot run elsewhere, so after a power cut it waits for no hub
