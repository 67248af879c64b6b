{{- /*
The members of a new cluster enable authentication themselves. These Jobs do that for an existing or restored one,
and check root's password. Helm waits only for the hook, but never creates that if its wait for the pods times out.
*/}}
{{- if .Values.auth.enabled }}
{{- $pod := include "pyetcd.job" (dict "chart" . "script" "auth" "env" list) }}
{{- range $isHook := list false true }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* A Job that is no hook, or comes from a plain apply, remains. It runs once, and its pod cannot be changed. */}}
  name: {{ include "pyetcd.name" $ }}-auth-{{ ternary $pod (print $pod $.Release.Revision) $isHook | sha256sum | trunc 7 }}
  labels: {{- include "pyetcd.labels" $ | nindent 4 }}
  {{- if $isHook }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  {{- end }}
spec:
  # It has no deadline: a cluster that starts after Helm has given up must not stay open.
  backoffLimit: 3
  template:
    {{- $pod | nindent 4 }}
{{- end }}
{{- end }}
