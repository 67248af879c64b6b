{{- if .Values.backup.enabled }}
{{- $env := list
  (dict "name" "BACKUP_DIR" "value" "/mnt/backup")
  (dict "name" "BACKUP_KEEP" "value" (int .Values.backup.keep | toString))
}}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- /* A CronJob's name has at most 52 characters. */}}
  name: {{ include "pyetcd.name" . | trunc 45 | trimSuffix "-" }}-backup
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: 3600
      template:
        {{- include "pyetcd.job" (dict "chart" . "script" "backup" "env" $env "claim" .Values.backup.claim) | nindent 8 }}
{{- end }}
