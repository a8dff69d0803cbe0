# Every shape of Service. Each server answers with its name.
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: front}
spec:
  replicas: 1
  selector: {matchLabels: {app.kubernetes.io/name: front}}
  template:
    metadata: {labels: {app.kubernetes.io/name: front}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: busybox:1.37
          command: [sh, -c, 'cd "$(mktemp -d -p /dev/shm)"; echo front >index.html; exec busybox httpd -f -p 8001']
          ports: [{name: http, containerPort: 8001}]
          readinessProbe: {httpGet: {port: http}, periodSeconds: 2, timeoutSeconds: 10}
          resources: {requests: {cpu: 10m, memory: 8Mi}}
---
# A port that differs from its target.
apiVersion: v1
kind: Service
metadata: {name: front}
spec: {selector: {app.kubernetes.io/name: front}, ports: [{port: 80, targetPort: 8001}]}
---
# A second Service for one workload, which is exposed.
apiVersion: v1
kind: Service
metadata: {name: front-external}
spec: {type: NodePort, selector: {app.kubernetes.io/name: front}, ports: [{port: 81, targetPort: 8001, nodePort: 30081, appProtocol: http}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: mail-v1}
spec:
  replicas: 1
  selector: {matchLabels: {app: mail}}
  template:
    metadata: {labels: {app: mail}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: busybox:1.37
          command: [sh, -c, 'cd "$(mktemp -d -p /dev/shm)"; echo mail-v1 >index.html; exec busybox httpd -f -p 8002']
          ports: [{name: http, containerPort: 8002}]
          readinessProbe: {httpGet: {port: http}, periodSeconds: 2, timeoutSeconds: 10}
          resources: {requests: {cpu: 10m, memory: 8Mi}}
---
# Another name than that of the workload, and a named target port.
apiVersion: v1
kind: Service
metadata: {name: mail}
spec: {selector: {app: mail}, ports: [{port: 5000, targetPort: http}]}
---
# An exposed Service, which becomes part of its workload.
apiVersion: v1
kind: Service
metadata: {name: mail-web}
spec: {type: NodePort, selector: {app: mail}, ports: [{name: web, port: 80, targetPort: 8002}]}
---
# A headless Service of a Deployment.
apiVersion: v1
kind: Service
metadata: {name: mail-pods}
spec: {clusterIP: None, selector: {app: mail}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: reviews-v1}
spec:
  replicas: 1
  selector: {matchLabels: {app: reviews, version: v1}}
  template:
    metadata: {labels: {app: reviews, version: v1}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: busybox:1.37
          command: [sh, -c, 'cd "$(mktemp -d -p /dev/shm)"; echo reviews-v1 >index.html; exec busybox httpd -f -p 8003']
          ports: [{name: http, containerPort: 8003}]
          readinessProbe: {httpGet: {port: http}, periodSeconds: 2, timeoutSeconds: 10}
          resources: {requests: {cpu: 10m, memory: 8Mi}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: reviews-v2}
spec:
  replicas: 1
  selector: {matchLabels: {app: reviews, version: v2}}
  template:
    metadata: {labels: {app: reviews, version: v2}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: busybox:1.37
          command: [sh, -c, 'cd "$(mktemp -d -p /dev/shm)"; echo reviews-v2 >index.html; exec busybox httpd -f -p 8004']
          ports: [{name: http, containerPort: 8004}]
          readinessProbe: {httpGet: {port: http}, periodSeconds: 2, timeoutSeconds: 10}
          resources: {requests: {cpu: 10m, memory: 8Mi}}
---
# One Service for several workloads, whose named port has a different number in each.
apiVersion: v1
kind: Service
metadata: {name: reviews}
spec: {selector: {app: reviews}, ports: [{port: 9080, targetPort: http}]}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: store}
spec:
  replicas: 2
  serviceName: peers
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: store}}
  template:
    metadata: {labels: {app: store}}
    spec:
      terminationGracePeriodSeconds: 1
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: store}}}
      containers:
        - name: main
          image: busybox:1.37
          command: [sh, -c, 'cd "$(mktemp -d -p /dev/shm)"; echo $POD >index.html; exec busybox httpd -f -p 8005']
          env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
          ports: [{name: http, containerPort: 8005}]
          readinessProbe: {httpGet: {port: http}, periodSeconds: 2, timeoutSeconds: 10}
          resources: {requests: {cpu: 10m, memory: 8Mi}}
---
# A Service for one replica.
apiVersion: v1
kind: Service
metadata: {name: primary}
spec: {selector: {statefulset.kubernetes.io/pod-name: store-0}, ports: [{port: 80, targetPort: http}]}
---
# A headless Service with a name for each replica.
apiVersion: v1
kind: Service
metadata: {name: peers}
spec: {clusterIP: None, selector: {app: store}, ports: [{port: 8005}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: vault}
spec:
  replicas: 1
  selector: {matchLabels: {app: vault}}
  template:
    metadata: {labels: {app: vault}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: busybox:1.37
          command: [sh, -c, 'cd "$(mktemp -d -p /dev/shm)"; echo vault >index.html; exec busybox httpd -f -p 8006']
          ports: [{name: http, containerPort: 8006}]
          readinessProbe: {httpGet: {port: http}, periodSeconds: 2, timeoutSeconds: 10}
          resources: {requests: {cpu: 10m, memory: 8Mi}}
---
# Only mail may call this one.
apiVersion: v1
kind: Service
metadata: {name: vault}
spec: {selector: {app: vault}, ports: [{port: 8006}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: vault}
spec:
  podSelector: {matchLabels: {app: vault}}
  ingress: [{from: [{podSelector: {matchLabels: {app: mail}}}]}]
