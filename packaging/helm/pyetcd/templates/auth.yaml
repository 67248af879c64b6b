{{- if .Values.auth.enabled }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "pyetcd.name" . }}-auth
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # It has no deadline: a cluster that starts after Helm has given up must not stay open.
  backoffLimit: 3
  template:
    {{- include "pyetcd.job" (dict "chart" . "script" "auth" "endpoints" (include "pyetcd.serviceUrl" .) "env" list) | nindent 4 }}
{{- end }}
