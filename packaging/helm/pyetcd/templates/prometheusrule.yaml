{{- if .Values.prometheusRule.enabled }}
{{- $alerts := dict }}
{{- range $file := list "files/alerts.yaml" "files/pod-alerts.yaml" }}
{{- range (first ($.Files.Get $file | fromYaml).groups).rules }}
{{- $_ := set $alerts .alert . }}
{{- end }}
{{- end }}
{{- $ours := printf "{namespace=%q,job=%q," .Release.Namespace (include "pyetcd.name" .) }}
{{- range .Values.prometheusRule.without }}
{{- if not (hasKey $alerts .) }}
{{- fail (printf "prometheusRule.without names %s, but the alerts are %s." . (keys $alerts | sortAlpha | join ", ")) }}
{{- end }}
{{- $_ := unset $alerts . }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "pyetcd.name" . }}
  labels: {{- merge (dict) (default dict .Values.prometheusRule.labels) (include "pyetcd.labels" . | fromYaml) | toYaml | nindent 4 }}
spec:
  groups:
    - name: pyetcd
      rules:
        {{- range $name, $alert := $alerts }}
        - alert: {{ $name }}
          expr: {{ $alert.expr | replace `job=~".*etcd.*"` "" | replace "{" $ours | replace ",}" "}" | replace "REPLICAS" (int $.Values.replicas | toString) | quote }}
          for: {{ $alert.for }}
          labels: {severity: {{ $alert.labels.severity }}}
          annotations:
            summary: {{ printf "{{ $labels.namespace }}/{{ or $labels.pod $labels.job }}: %s" $alert.annotations.summary | quote }}
        {{- end }}
{{- end }}
