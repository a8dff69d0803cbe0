# The fields that follow when kustomize renames an object.
nameReference:
  - kind: ConfigMap
    version: v1
    fieldSpecs:
      - {kind: CodecoApp, path: spec/codecoapp-msspec/podspec/containers/env/valueFrom/configMapKeyRef/name}
      - {kind: CodecoApp, path: spec/codecoapp-msspec/podspec/containers/envFrom/configMapRef/name}
      - {kind: CodecoApp, path: spec/codecoapp-msspec/podspec/initContainers/env/valueFrom/configMapKeyRef/name}
      - {kind: CodecoApp, path: spec/codecoapp-msspec/podspec/initContainers/envFrom/configMapRef/name}
      - {kind: CodecoApp, path: spec/codecoapp-msspec/podspec/volumes/configMap/name}
      - {kind: CodecoApp, path: spec/codecoapp-msspec/podspec/volumes/projected/sources/configMap/name}
      - {kind: CodecoApp, path: spec/objects/name}
  - kind: Secret
    version: v1
    fieldSpecs:
      - {kind: CodecoApp, path: spec/codecoapp-msspec/podspec/containers/env/valueFrom/secretKeyRef/name}
      - {kind: CodecoApp, path: spec/codecoapp-msspec/podspec/containers/envFrom/secretRef/name}
      - {kind: CodecoApp, path: spec/codecoapp-msspec/podspec/initContainers/env/valueFrom/secretKeyRef/name}
      - {kind: CodecoApp, path: spec/codecoapp-msspec/podspec/initContainers/envFrom/secretRef/name}
      - {kind: CodecoApp, path: spec/codecoapp-msspec/podspec/volumes/secret/secretName}
      - {kind: CodecoApp, path: spec/codecoapp-msspec/podspec/volumes/projected/sources/secret/name}
      - {kind: CodecoApp, path: spec/codecoapp-msspec/podspec/imagePullSecrets/name}
      - {kind: CodecoApp, path: spec/objects/name}
  - kind: ServiceAccount
    version: v1
    fieldSpecs:
      - {kind: CodecoApp, path: spec/codecoapp-msspec/podspec/serviceAccountName}
      - {kind: CodecoApp, path: spec/objects/name}
  - kind: PersistentVolumeClaim
    version: v1
    fieldSpecs:
      - {kind: CodecoApp, path: spec/codecoapp-msspec/podspec/volumes/persistentVolumeClaim/claimName}
      - {kind: CodecoApp, path: spec/objects/name}
  - kind: Ingress
    group: networking.k8s.io
    fieldSpecs:
      - {kind: CodecoApp, path: spec/objects/name}
  - kind: NetworkPolicy
    group: networking.k8s.io
    fieldSpecs:
      - {kind: CodecoApp, path: spec/objects/name}
replicas:
  - {kind: CodecoApp, path: spec/placement/replicas, create: true}
