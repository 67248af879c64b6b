{{- /* This runs before the upgrade, so the ConfigMap still has the old number of replicas. */ -}}
{{- $name := include "pyetcd.name" . -}}
{{- $before := dict "configMapKeyRef" (dict "name" (printf "%s-members" $name) "key" "REPLICAS" "optional" true) -}}
{{- $env := list
  (dict "name" "NAME" "value" $name)
  (dict "name" "REPLICAS" "value" (int .Values.replicas | toString))
  (dict "name" "REPLICAS_BEFORE" "valueFrom" $before)
-}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-shrink
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 240
  template:
    {{- include "pyetcd.job" (dict "chart" . "script" "shrink" "endpoints" (include "pyetcd.clientUrls" .) "env" $env "early" true) | nindent 4 }}
