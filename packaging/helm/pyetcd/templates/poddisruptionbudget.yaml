{{- if and .Values.podDisruptionBudget.enabled (ge (int .Values.replicas) 3) }}
# Evictions must leave a quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "pyetcd.name" . }}
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
spec:
  minAvailable: {{ add (div (int .Values.replicas) 2) 1 }}
  {{- with dig "unhealthyPodEvictionPolicy" "AlwaysAllow" .Values.podDisruptionBudget }}
  unhealthyPodEvictionPolicy: {{ . }}
  {{- end }}
  selector:
    matchLabels: {{- include "pyetcd.selector" . | nindent 6 }}
{{- end }}
