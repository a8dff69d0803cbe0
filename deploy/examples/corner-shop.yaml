# The example of `codeco dev --time-lapse`, for three nodes of four cores with the runtime `simulated`. No image is
# pulled: each container pretends to use what SIMULATED_USE says, by the hour of the day. Like most manifests, it asks
# for amounts that somebody has guessed.
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: corner-shop
  labels:
    app.kubernetes.io/part-of: codeco-examples
spec:
  codecoapp-msspec:
    # `web` and `db` ask for little and talk to each other, so they start on one node. Both are busy in the afternoon,
    # when that node lacks the CPU for both. A day of measurements shows that, and one of them moves. Delays on one
    # machine are too short to hold them together against much. So both requests are tiny, and they are placed before
    # the workers, by the order of the names.
    - serviceName: web
      podspec:
        containers:
          - name: web
            image: registry.example/corner-shop/web:1
            env:
              - {name: SIMULATED_USE, value: "cpu=100m memory=180Mi; 12-17 cpu=2400m"}
            resources:
              requests: {cpu: 10m, memory: 16Mi}
      serviceChannels:
        - otherService: {serviceName: db, port: 5432}

    - serviceName: db
      podspec:
        containers:
          - name: db
            image: registry.example/corner-shop/db:1
            env:
              - {name: SIMULATED_USE, value: "cpu=150m memory=400Mi; 13-18 cpu=2400m"}
            resources:
              requests: {cpu: 10m, memory: 16Mi}

    # `worker` asks for much and mostly sleeps. By its requests six replicas fill the nodes, and two wait. After a
    # week of measurements `admitBy` lets the nodes set aside less, and all eight run.
    - serviceName: worker
      podspec:
        containers:
          - name: worker
            image: registry.example/corner-shop/worker:1
            env:
              - {name: SIMULATED_USE, value: "cpu=20m memory=90Mi; 2-4 cpu=210m"}
            resources:
              requests: {cpu: 1500m, memory: 512Mi}

  placement:
    services:
      worker: {replicas: 8, admitBy: {cpu: use}}
