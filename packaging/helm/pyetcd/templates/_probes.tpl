{{/* A member's probes. The defaults are not in values.yaml, where `helm upgrade --reuse-values` would keep the old ones. */}}

{{- define "pyetcd.defaultProbes" -}}
# A member that reads a large database, or waits for its turn to join, gets an hour.
startupProbe:
  httpGet: {path: /livez, port: metrics}
  periodSeconds: 2
  timeoutSeconds: 5
  failureThreshold: 1800
  terminationGracePeriodSeconds: 30
# One read that takes as long as a client's may. Several shorter ones would drop a member that is merely slow.
readinessProbe:
  httpGet: {path: /readyz, port: metrics}
  periodSeconds: 2
  timeoutSeconds: 7
  failureThreshold: 1
livenessProbe:
  httpGet: {path: /livez, port: metrics}
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
  terminationGracePeriodSeconds: 30
{{- end -}}

{{- define "pyetcd.probes" -}}
{{- range $name, $probe := include "pyetcd.defaultProbes" . | fromYaml }}
{{- $given := get $.Values $name | default dict }}
{{- if pick $given "exec" "grpc" "tcpSocket" }}
{{- $_ := unset $probe "httpGet" }}
{{- end }}
{{- if include "pyetcd.isOn" $given.enabled }}
{{ $name }}: {{ omit $given "enabled" | mergeOverwrite $probe | toJson }}
{{- end }}
{{- end }}
{{- end -}}
