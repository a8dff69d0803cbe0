{{- /* A release that is upgraded with --reuse-values has no such value. */ -}}
{{- if and (ne (toString .Values.ownNodeOnly) "false") (not (hasPrefix "29" .Capabilities.KubeVersion.Minor)) }}
# Roles cannot name a node. The token of a pod does, and so a stolen one reaches no other node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ .Chart.Name }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
spec:
  {{- /* An apply replaces this field whole, so a default that is left out would count as a change each time. */}}
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [pods, pods/resize]
        scope: "*"
        {{- /* The lead preempts pods of others on every node. */}}
        operations: [CREATE, UPDATE{{ if not .Values.pods.place }}, DELETE{{ end }}]
      - apiGroups: [discovery.k8s.io]
        apiVersions: [v1]
        resources: [endpointslices]
        scope: "*"
        operations: [CREATE, UPDATE, DELETE]
      {{- if .Values.namespaces }}
      - apiGroups: [""]
        apiVersions: [v1]
        resources: [persistentvolumes]
        scope: "*"
        operations: [UPDATE]
      {{- end }}
  matchConditions:
    - name: agent
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:{{ .Chart.Name }}'
    - name: token-of-a-pod
      expression: has(request.userInfo.extra) && 'authentication.kubernetes.io/node-name' in request.userInfo.extra
  variables:
    - name: pod
      expression: "request.operation == 'CREATE' ? dyn(object) : dyn(oldObject)"
    {{- /* A placeholder has no node of its agent's choice, and nothing of it can run. */}}
    - name: isPlaceholder
      expression: >-
        request.userInfo.username.startsWith('system:serviceaccount:' + request.namespace + ':') &&
        (request.operation != 'CREATE' || !has(variables.pod.spec.nodeName)) &&
        [dyn(object), dyn(oldObject)].all(pod, pod == null ||
        !has(pod.spec.initContainers) && !has(pod.spec.volumes) && has(pod.spec.priorityClassName) &&
        pod.spec.priorityClassName == 'codeco-placeholder' &&
        pod.spec.containers.all(it, it.image == 'codeco.invalid/placeholder' && it.imagePullPolicy == 'Never'))
  validations:
    - expression: >-
        request.resource.resource != 'pods' || variables.isPlaceholder || has(variables.pod.spec.nodeName) &&
        variables.pod.spec.nodeName in request.userInfo.extra['authentication.kubernetes.io/node-name']
      message: an agent may change pods on its own node only
      reason: Forbidden
    - expression: >-
        request.resource.resource != 'endpointslices' || [dyn(object), dyn(oldObject)].all(slice, slice == null ||
        slice.endpoints.size() == 1 && has(slice.endpoints[0].nodeName) &&
        slice.endpoints[0].nodeName in request.userInfo.extra['authentication.kubernetes.io/node-name'])
      message: an agent may change the endpoints of its own node only
      reason: Forbidden
    {{- with .Values.namespaces }}
    - expression: request.resource.resource != 'pods' || request.namespace in {{ toJson . }} || variables.isPlaceholder
      message: an agent may have only placeholder pods in its own namespace
      reason: Forbidden
    - expression: >-
        request.resource.resource != 'persistentvolumes' || !has(dyn(oldObject).spec.claimRef) &&
        has(dyn(object).spec.claimRef) && dyn(object).spec.claimRef['namespace'] in {{ toJson . }} &&
        dyn(object).spec.persistentVolumeReclaimPolicy == dyn(oldObject).spec.persistentVolumeReclaimPolicy
      message: an agent may only bind a free volume to a claim in its listed namespaces
      reason: Forbidden
    {{- end }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ .Chart.Name }}
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
spec:
  policyName: {{ .Chart.Name }}
  validationActions: [Deny]
{{- end }}
{{- $kinds := include "codeco.objectKinds" . | fromJsonArray }}
{{- if and $kinds (not (hasPrefix "29" .Capabilities.KubeVersion.Minor)) }}
---
# Roles cannot name a label. A patch answers with its object, so this also keeps agents from reading others' Secrets.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ .Chart.Name }}-objects
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
spec:
  matchConstraints:
    matchPolicy: Equivalent
    namespaceSelector: {}
    objectSelector: {}
    resourceRules:
      {{- range append $kinds (dict "group" "apps" "resources" (list "controllerrevisions")) }}
      - apiGroups: [{{ .group | quote }}]
        apiVersions: ["*"]
        resources: [{{ join ", " .resources }}]
        scope: "*"
        operations: [CREATE, UPDATE, DELETE]
      {{- end }}
  matchConditions:
    - name: agent
      expression: request.userInfo.username == 'system:serviceaccount:{{ .Release.Namespace }}:{{ .Chart.Name }}'
  validations:
    - expression: >-
        {{- if include "codeco.renewsToken" . }}
        request.resource.resource == 'secrets' && request.operation == 'UPDATE' &&
        request.name == '{{ include "codeco.standingSecret" . }}' &&
        request.userInfo.username.startsWith('system:serviceaccount:' + request.namespace + ':') ||
        {{- end }}
        [dyn(object), dyn(oldObject)].all(it, it == null || has(it.metadata.labels) &&
        ('codeco.he-codeco.eu/carried' in it.metadata.labels || request.resource.resource == 'services' &&
        'app.kubernetes.io/managed-by' in it.metadata.labels && it.metadata.labels['app.kubernetes.io/managed-by'] == 'codeco'))
      message: an agent may change only objects with the label of CODECO
      reason: Forbidden
    - expression: >-
        request.resource.resource != 'secrets' || dyn(object) == null || !has(dyn(object).type) ||
        dyn(object).type != 'kubernetes.io/service-account-token'
      message: an agent may make no token of a service account
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ .Chart.Name }}-objects
  labels:
    {{- include "codeco.labels" . | nindent 4 }}
spec:
  policyName: {{ .Chart.Name }}-objects
  validationActions: [Deny]
{{- end }}
