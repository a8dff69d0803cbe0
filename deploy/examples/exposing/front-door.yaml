# A page that every node of its cluster serves on port 30080. See docs/guides/networking.md#expose-a-service.
# The runtime `process` needs python3 on the node; the others use the image.
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: front-door
spec:
  codecoapp-msspec:
    - serviceName: web
      service:
        type: NodePort
        ports: [{name: http, port: 80, targetPort: http, nodePort: 30080}]
      podspec:
        containers:
          - name: web
            image: docker.io/library/python:3.13-slim
            command:
              - python3
              - -c
              - |
                import http.server, os, signal, sys

                class Page(http.server.BaseHTTPRequestHandler):
                    def do_GET(self):
                        self.send_response(200)
                        self.end_headers()
                        self.wfile.write(f"hello from replica {os.environ['CODECO_INDEX']}\n".encode())

                signal.signal(signal.SIGTERM, lambda *_: sys.exit())
                http.server.ThreadingHTTPServer(("", 8080), Page).serve_forever()
            ports: [{name: http, containerPort: 8080}]
            readinessProbe: {httpGet: {port: http}, periodSeconds: 2}
            lifecycle:
              preStop: {sleep: {seconds: 1}}  # for the requests that are under way
