# One page from four services in two clusters, for the runtime `process` (needs python3). It has the shape of Istio's
# Bookinfo. With `codeco dev`: curl localhost:9080
#
#   edge-1:  page ──▶ details      ratings
#              │                      ▲
#   edge-2:    └─────▶ reviews ───────┘
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: bookshop
  labels:
    app.kubernetes.io/part-of: codeco-examples
spec:
  codecoapp-msspec:
    - serviceName: page
      podspec:
        containers:
          - name: page
            command: &program
              - python3
              - -c
              - |
                import http.client, http.server, os, sys
                port, text, *others = sys.argv[1:]

                def ask(name):
                    other = http.client.HTTPConnection(os.environ[f"{name}_CHANNEL_HOST"], os.environ[f"{name}_CHANNEL_PORT"])
                    other.request("GET", "/")
                    return other.getresponse().read()

                class Page(http.server.BaseHTTPRequestHandler):
                    def do_GET(self):
                        body = b"\n".join([text.encode(), *map(ask, others)])
                        self.send_response(200)
                        self.end_headers()
                        self.wfile.write(body)

                http.server.ThreadingHTTPServer(("", int(port)), Page).serve_forever()
            args: ["9080", "The Lighthouse Log", DETAILS, REVIEWS]
            ports: [{containerPort: 9080}]
      serviceChannels:
        - {channelName: details, otherService: {serviceName: details, port: 9081}}
        - {channelName: reviews, otherService: {serviceName: reviews, port: 9082}}

    - serviceName: details
      podspec:
        containers:
          - name: details
            command: *program
            args: ["9081", "312 pages"]
            ports: [{containerPort: 9081}]

    - serviceName: reviews
      podspec:
        containers:
          - name: reviews
            command: *program
            args: ["9082", "Hard to put down", RATINGS]
            ports: [{containerPort: 9082}]
      serviceChannels:
        - {channelName: ratings, otherService: {serviceName: ratings, port: 9083}}

    - serviceName: ratings
      podspec:
        containers:
          - name: ratings
            command: *program
            args: ["9083", "4 of 5"]
            ports: [{containerPort: 9083}]

  placement:
    services:
      page: {clusterSelector: {site: edge-1}}
      details: {clusterSelector: {site: edge-1}}
      reviews: {clusterSelector: {site: edge-2}}
      ratings: {clusterSelector: {site: edge-1}}
