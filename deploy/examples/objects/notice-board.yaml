# A web page in every cluster. Its text, its password and its Ingress travel with it (docs/guides/data.md).
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata:
  name: notice-board
spec:
  codecoapp-msspec:
    - serviceName: board
      podspec:
        containers:
          - name: nginx
            image: docker.io/library/nginx:1.29-alpine
            ports: [{containerPort: 80}]
            volumeMounts:
              - {name: site, mountPath: /etc/nginx/conf.d}
              - {name: readers, mountPath: /etc/nginx/readers}
        volumes:
          - {name: site, configMap: {name: board-site}}
          - {name: readers, secret: {secretName: board-readers}}
  objects:
    - {apiVersion: networking.k8s.io/v1, kind: Ingress, name: board}
  placement:
    each: cluster
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: board-site
data:
  notice.txt: The canteen is closed on Friday.
  default.conf: |
    server {
      listen 80;
      auth_basic "Notice board";
      auth_basic_user_file /etc/nginx/readers/passwords;
      root /etc/nginx/conf.d;
      index notice.txt;
    }
---
apiVersion: v1
kind: Secret
metadata:
  name: board-readers
stringData:
  passwords: "reader:{PLAIN}change-me"
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: board
spec:
  rules:
    - host: board.example.com
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: {service: {name: board, port: {number: 80}}}
