{{/* Names, labels and addresses. */}}

{{- define "pyetcd.name" -}}
{{- .Values.fullnameOverride | default .Release.Name | trunc 50 | trimSuffix "-" -}}
{{- end -}}

{{- define "pyetcd.peerService" -}}
{{- .Values.peerServiceName | default (printf "%s-peers" (include "pyetcd.name" .)) -}}
{{- end -}}

{{- define "pyetcd.selector" -}}
{{- $own := dict "app.kubernetes.io/name" "pyetcd" "app.kubernetes.io/instance" .Release.Name -}}
{{- mergeOverwrite $own (default dict .Values.selectorLabels) | toYaml -}}
{{- end -}}

{{- define "pyetcd.labels" -}}
{{ include "pyetcd.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* A value as quoted text. Helm reads every number as a float, and `quote` would print a large one with an exponent. */}}
{{- define "pyetcd.text" -}}
{{- ternary . (toJson .) (kindIs "string" .) | toJson -}}
{{- end -}}

{{/* Takes a switch that is on by default. Helm drops the default of a value that is left empty. */}}
{{- define "pyetcd.isOn" -}}
{{- if ne (toString .) "false" }}true{{ end -}}
{{- end -}}

{{/* Takes .Values.tls.client or .Values.tls.peer. */}}
{{- define "pyetcd.scheme" -}}
{{- ternary "https" "http" .enabled -}}
{{- end -}}

{{/* Each member's host is its pod's name in this domain. */}}
{{- define "pyetcd.domain" -}}
{{ include "pyetcd.peerService" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "pyetcd.serviceUrl" -}}
{{ include "pyetcd.scheme" .Values.tls.client }}://{{ include "pyetcd.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:2379
{{- end -}}

{{- define "pyetcd.initialCluster" -}}
{{- range $at := until (int .Values.replicas) -}}
{{- $member := printf "%s-%d" (include "pyetcd.name" $) $at -}}
{{ if $at }},{{ end }}{{ $member }}={{ include "pyetcd.scheme" $.Values.tls.peer }}://{{ $member }}.{{ include "pyetcd.domain" $ }}:2380
{{- end -}}
{{- end -}}

{{- define "pyetcd.clientSecret" -}}
{{ .Values.tls.client.secret | default (printf "%s-client-tls" (include "pyetcd.name" .)) }}
{{- end -}}

{{- define "pyetcd.peerSecret" -}}
{{ .Values.tls.peer.secret | default (printf "%s-peer-tls" (include "pyetcd.name" .)) }}
{{- end -}}
