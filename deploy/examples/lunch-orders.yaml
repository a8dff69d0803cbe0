# A service that follows its load (docs/guides/autoscaling.md), for the runtime `simulated`. No image is
# pulled: the copies share the CPU that SIMULATED_USE gives the service, by the hour of the day in UTC. In
# this time-lapse a day takes 48 s, and from the second day on the replicas for lunch are ordered before it:
#
#   CODECO_USAGE_HOUR_MS=2000 codeco dev --state /tmp/lunch-orders --reset --runtime simulated --clusters 1 --no-example
#   codeco apply -f deploy/examples/lunch-orders.yaml
#   codeco get scalers --watch
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: lunch-orders
  labels:
    app.kubernetes.io/part-of: codeco-examples
spec:
  codecoapp-msspec:
    - serviceName: web
      podspec:
        containers:
          - name: web
            image: registry.example/lunch-orders/web:1
            env:
              - name: SIMULATED_USE
                value: "slice=2 cpu=300m memory=120Mi; 7-21 cpu=700m; 11-14 cpu=2800m; 18-20 cpu=1500m"
            resources:
              requests: {cpu: 500m, memory: 256Mi}

  placement:
    autoscale: {min: 1, max: 10}
