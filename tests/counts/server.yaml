apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: server
spec:
  codecoapp-msspec:
    - serviceName: web
      podspec:
        containers:
          - name: web
            image: docker.io/library/busybox:1.37
            command: ["httpd", "-f"]
            resources:
              requests: {cpu: 100m}
  placement:
    replicas: 2
    clusterSelector: {site: two}
