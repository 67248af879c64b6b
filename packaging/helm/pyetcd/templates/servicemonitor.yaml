{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "pyetcd.name" . }}
  labels: {{- merge (dict) (default dict .Values.serviceMonitor.labels) (include "pyetcd.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "pyetcd.selector" . | nindent 6 }}
      pyetcd/serves: peers
  endpoints:
    - port: metrics
      path: /metrics
      {{- with .Values.serviceMonitor.interval }}
      interval: {{ . }}
      {{- end }}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ include "pyetcd.name" . | quote }}}
{{- end }}
