# The list of members is not in the pods' template, so that scaling restarts nobody.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "pyetcd.name" . }}-members
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
data:
  ETCD_INITIAL_CLUSTER: {{ include "pyetcd.initialCluster" . | quote }}
  {{- if include "pyetcd.hasSteward" . }}
  ETCD_INITIAL_CLUSTER_STATE: {{ .Values.initialClusterState | default "existing" }}
  STEWARD_MAY_FOUND: {{ not .Values.initialClusterState | quote }}
  {{- else }}
  ETCD_INITIAL_CLUSTER_STATE: {{ .Values.initialClusterState | default (include "pyetcd.hasServed" . | empty | ternary "new" "existing") }}
  {{- end }}
