# A page from three images, for Kubernetes, for the runtime `containers`, or for both in one fleet.
#
#   port 30080 of each node ──▶ web (nginx) ──▶ app (Python) ──▶ db (PostgreSQL)
#                               in each site    in each site     in one site
#
# The database runs where its claim is. On Kubernetes, make a PersistentVolumeClaim `guestbook` in one cluster. On plain
# Linux, make the folder /var/lib/codeco/agent/claims/default/guestbook on one node. Then: curl http://NODE:30080/
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: guestbook
  labels:
    app.kubernetes.io/part-of: codeco-examples
spec:
  codecoapp-msspec:
    - serviceName: web
      service:
        type: NodePort
        ports: [{name: http, port: 80, targetPort: 80, nodePort: 30080}]
      podspec:
        containers:
          - name: nginx
            image: nginx:1.28
            ports: [{containerPort: 80}]
            volumeMounts: [{name: site, mountPath: /etc/nginx/conf.d}]
            readinessProbe: {httpGet: {path: /ready, port: 80}, periodSeconds: 2, timeoutSeconds: 5}
            lifecycle: &linger
              preStop: {sleep: {seconds: 5}}        # until no node sends it new connections
        volumes:
          - {name: site, configMap: {name: guestbook-site}}
      serviceChannels:
        - {channelName: app, otherService: {serviceName: app, port: 8080}}

    - serviceName: app
      podspec:
        securityContext: {runAsUser: 65534, runAsNonRoot: true}
        initContainers:
          - name: schema
            image: postgres:17
            command: [sh, -c, 'until psql -h db -U postgres -1 -v ON_ERROR_STOP=1 -f /app/schema.sql; do sleep 1; done']
            env: &password
              - {name: PGPASSWORD, valueFrom: {secretKeyRef: {name: guestbook, key: password}}}
            volumeMounts: &program [{name: program, mountPath: /app}]
        containers:
          - name: app
            image: python:3.12-slim
            command: [python3, /app/app.py]
            env: *password
            ports: [{containerPort: 8080}]
            volumeMounts: *program
            readinessProbe: {httpGet: {path: /ready, port: 8080}, periodSeconds: 2, timeoutSeconds: 5}
            livenessProbe: {tcpSocket: {port: 8080}, initialDelaySeconds: 10, timeoutSeconds: 5}
            lifecycle: *linger
            resources:
              requests: {cpu: 100m, memory: 32Mi}
              limits: {memory: 128Mi}
        volumes:
          - {name: program, configMap: {name: guestbook-app}}
      serviceChannels:
        - {channelName: db, otherService: {serviceName: db, port: 5432}}

    - serviceName: db
      podspec:
        containers:
          - name: postgres
            image: postgres:17
            env:
              - {name: POSTGRES_PASSWORD, valueFrom: {secretKeyRef: {name: guestbook, key: password}}}
              - {name: POSTGRES_HOST_AUTH_METHOD, value: password}      # the only one that app.py knows
              - {name: PGDATA, value: /var/lib/postgresql/data/files}   # a volume's root may hold lost+found
            ports: [{containerPort: 5432}]
            volumeMounts: [{name: data, mountPath: /var/lib/postgresql/data}]
            readinessProbe: {exec: {command: [pg_isready, --quiet, -h, 127.0.0.1]}, timeoutSeconds: 5}
            resources:
              requests: {cpu: 250m, memory: 256Mi}
        volumes:
          - {name: data, persistentVolumeClaim: {claimName: guestbook}}

  placement:
    services:
      web: {each: cluster}
      app: {each: cluster}
      db:
        coldStart: alone                    # it cannot run elsewhere, so after a power cut it waits for no hub
        spread: {maxPerNode: 1}             # a second replica would write to the same folder
---
apiVersion: v1
kind: Secret
metadata:
  name: guestbook
stringData:
  password: change-me
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: guestbook-site
data:
  default.conf: |
    server {
      listen 80;
      location = /ready { return 200; }
      location / { proxy_pass http://app:8080; }
    }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: guestbook-app
data:
  schema.sql: |
    select pg_advisory_xact_lock(1);        -- several copies may start at once
    create table if not exists entries (id serial primary key, words text not null);
    insert into entries (words) select 'Opened at ' || now() where not exists (select from entries);
  app.py: |
    """Shows the entries. It speaks just enough of PostgreSQL's protocol to need no image of its own."""
    import http.server, os, signal, socket, struct, sys

    def rows(query):
        with socket.create_connection(("db", 5432), timeout=20) as db, db.makefile("rb") as answers:
            def send(kind, body):
                db.sendall(kind + struct.pack("!I", len(body) + 4) + body)

            def receive():
                kind, length = struct.unpack("!cI", answers.read(5))
                body = answers.read(length - 4)
                if kind == b"E":
                    raise OSError(body)
                return kind, body

            send(b"", struct.pack("!HH", 3, 0) + b"user\0postgres\0\0")
            receive()
            send(b"p", os.environb[b"PGPASSWORD"] + b"\0")
            send(b"Q", query + b"\0")
            while (message := receive())[0] != b"C":
                if message[0] == b"D":
                    yield message[1][6:]
            send(b"X", b"")

    class Page(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            entries = [] if self.path == "/ready" else list(rows(b"select words from entries order by id"))
            self.send_response(200)
            self.send_header("Content-Type", "text/plain; charset=utf-8")
            self.end_headers()
            self.wfile.write(b"\n".join([b"Guestbook on Python " + os.environb[b"PYTHON_VERSION"], *entries, b""]))

    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    http.server.ThreadingHTTPServer(("", 8080), Page).serve_forever()
