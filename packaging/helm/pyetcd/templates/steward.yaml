{{- /* The program that runs each member (files/steward), its record and its rights. */ -}}
{{- if include "pyetcd.hasSteward" . -}}
{{- $name := include "pyetcd.name" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-steward
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
data: {{- (.Files.Glob "files/steward/*.py").AsConfig | nindent 2 }}
---
# The stewards write its data, so no upgrade or rollback changes it.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-founding
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
---
# Helm keeps the account and its rights, because the stewards need them during a change to pods that have none.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-steward
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
{{- if include "pyetcd.isOn" (.Values.rbac).create }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-steward
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote $name }}], verbs: [get]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [{{ $name }}-founding], verbs: [get, patch]}
  - {apiGroups: [""], resources: [namespaces], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - apiGroups: [""]
    resources: [pods]
    verbs: [delete]
    resourceNames:
      {{- /* `kubectl scale` may add pods. */}}
      {{- range until (int (max 9 .Values.replicas)) }}
      - {{ $name }}-{{ . }}
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-steward
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-steward}
subjects:
  {{- range list (printf "%s-steward" $name) .Values.serviceAccountName | compact | uniq }}
  - {kind: ServiceAccount, name: {{ quote . }}, namespace: {{ quote $.Release.Namespace }}}
  {{- end }}
{{- end }}
{{- end }}
