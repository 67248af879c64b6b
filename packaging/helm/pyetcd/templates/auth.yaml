{{- if .Values.auth.enabled }}
{{- $pod := include "pyetcd.job" (dict "chart" . "script" "auth" "env" list) }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* After a plain apply the Job remains, and its pod cannot be changed. */}}
  name: {{ include "pyetcd.name" . }}-auth-{{ sha256sum $pod | trunc 7 }}
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # It has no deadline: a cluster that starts after Helm has given up must not stay open.
  backoffLimit: 3
  template:
    {{- $pod | nindent 4 }}
{{- end }}
