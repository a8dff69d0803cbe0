apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec: {replicas: 2}
---
apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {name: other}
spec: {codecoapp-msspec: [{serviceName: s, podspec: {containers: [{name: c, image: i}]}}]}
