# Media with real bytes between two clusters, for the runtime `process` (needs python3). The viewer fetches a segment
# four times a second and checks it. Each takes a second to arrive, so some are under way when the origin moves.
#
#   codeco apply -f media-channel.yaml --wait
#   codeco get channels
#   codeco logs media-channel/viewer-0
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: media-channel
  labels:
    app.kubernetes.io/part-of: codeco-examples
spec:
  codecoapp-msspec:
    - serviceName: origin
      podspec:
        containers:
          - name: origin
            command: [python3, -c]
            args:
              - |
                import http.server, os, random, signal, threading, time

                class Segments(http.server.BaseHTTPRequestHandler):
                    def do_GET(self):
                        segment = random.Random(self.path).randbytes(250_000)
                        self.send_response(200)
                        self.send_header("Node", os.environ["CODECO_NODE"])
                        self.end_headers()
                        for start in range(0, len(segment), 25_000):
                            self.wfile.write(segment[start:start + 25_000])
                            time.sleep(0.1)

                class Server(http.server.ThreadingHTTPServer):
                    allow_reuse_port = True   # the nodes of `codeco dev` share one machine
                    daemon_threads = False    # transfers are finished at the end

                with Server(("", 9070), Segments) as server:
                    signal.signal(signal.SIGTERM, lambda *_: threading.Timer(1, server.shutdown).start())
                    server.serve_forever()
            readinessProbe: {tcpSocket: {port: 9070}, periodSeconds: 1}

    - serviceName: viewer
      podspec:
        containers:
          - name: viewer
            command: [python3, -uc]
            args:
              - |
                import http.client, itertools, os, random, sys, threading, time

                def fetch(number):
                    began = time.time()
                    origin = http.client.HTTPConnection(os.environ["ORIGIN_CHANNEL_HOST"], os.environ["ORIGIN_CHANNEL_PORT"])
                    try:
                        origin.request("GET", f"/{number}")
                        answer = origin.getresponse()
                        is_whole = answer.read() == random.Random(f"/{number}").randbytes(250_000)
                        result = f"from {answer.headers['Node']}: {'complete' if is_whole else 'DAMAGED'}"
                    except OSError as error:
                        result = f"failed: {error}"
                    sys.stdout.write(f"{began:.2f} segment {number} {result}\n")

                for number in itertools.count():
                    threading.Thread(target=fetch, args=[number], daemon=True).start()
                    time.sleep(0.25)
      serviceChannels:
        - channelName: segments
          serviceClass: ASSURED
          otherService: {serviceName: origin, port: 9070}
          advancedChannelSettings: {minBandwidth: "10M"}

  placement:
    services:
      origin: {clusterSelector: {site: edge-1}, partitionPolicy: autonomous}   # the new copy is ready before the old stops
      viewer: {clusterSelector: {site: edge-2}}
