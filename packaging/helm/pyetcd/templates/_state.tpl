{{/* What kind of pods the values ask for, and what the release has done so far. A condition gives "true" or nothing. */}}

{{- define "pyetcd.hasSteward" -}}
{{- include "pyetcd.isOn" (.Values.steward).enabled -}}
{{- end -}}

{{/* A kubelet can neither extend nor shorten the grace period, so a pod that may have to wait gets 30 days. */}}
{{- define "pyetcd.graceSeconds" -}}
{{- $isProtected := and (include "pyetcd.hasSteward" .) (include "pyetcd.isOn" .Values.protectQuorum) -}}
{{- if .Values.terminationGracePeriodSeconds -}}
{{ int .Values.terminationGracePeriodSeconds }}
{{- else if and $isProtected (gt (int .Values.replicas) 1) -}}
2592000
{{- else -}}
30
{{- end -}}
{{- end -}}

{{/* Whether a pod has the time to wait for the quorum. */}}
{{- define "pyetcd.canWait" -}}
{{- if and (include "pyetcd.hasSteward" .) (gt (int (include "pyetcd.graceSeconds" .)) 30) }}true{{ end -}}
{{- end -}}

{{/* Whether the release is known to have a cluster. `lookup` finds nothing under `helm template`. */}}
{{- define "pyetcd.hasServed" -}}
{{- $name := include "pyetcd.name" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $members := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-members" $name) -}}
{{- $record := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-founding" $name) -}}
{{- $onlyJoins := and (not $record) (eq (dig "data" "ETCD_INITIAL_CLUSTER_STATE" "" $members) "existing") -}}
{{- if or (dig "data" "served" "" $record) (dig "status" "readyReplicas" 0 $set) $onlyJoins }}true{{ end -}}
{{- end -}}
