{{/* A member's variables and mounts. */}}

{{- define "pyetcd.settings" -}}
{{- $client := include "pyetcd.scheme" .Values.tls.client -}}
{{- $peer := include "pyetcd.scheme" .Values.tls.peer -}}
{{- $domain := include "pyetcd.domain" . -}}
ETCD_AUTOPILOT: true
ETCD_DATA_DIR: /var/lib/etcd/data
ETCD_INITIAL_CLUSTER_TOKEN: {{ include "pyetcd.text" .Values.token }}
ETCD_LISTEN_CLIENT_URLS: {{ $client }}://0.0.0.0:2379
ETCD_LISTEN_PEER_URLS: {{ $peer }}://0.0.0.0:2380
{{- /* The kubelet has no client certificate, so probes get a port without TLS. */}}
ETCD_LISTEN_METRICS_URLS: http://0.0.0.0:2381
ETCD_ADVERTISE_CLIENT_URLS: {{ $client }}://$(ETCD_NAME).{{ $domain }}:2379
ETCD_INITIAL_ADVERTISE_PEER_URLS: {{ $peer }}://$(ETCD_NAME).{{ $domain }}:2380

{{- if include "pyetcd.hasSteward" . }}
STEWARD_ENDPOINT: {{ $client }}://$(ETCD_NAME).{{ $domain }}:2379
STEWARD_PROBE_URL: http://127.0.0.1:2381
STEWARD_NAMESPACE: {{ quote .Release.Namespace }}
STEWARD_PROTECTS: {{ or .Values.terminationGracePeriodSeconds (include "pyetcd.canWait" .) | empty | not }}
{{- end }}

{{- if .Values.tls.client.enabled }}
ETCD_CERT_FILE: /run/etcd/client/tls.crt
ETCD_KEY_FILE: /run/etcd/client/tls.key
{{- if .Values.tls.client.requireCertificates }}
ETCD_TRUSTED_CA_FILE: /run/etcd/client/ca.crt
ETCD_CLIENT_CERT_AUTH: true
{{- end }}
{{- /* For `kubectl exec`. */}}
ETCDCTL_ENDPOINTS: https://$(ETCD_NAME).{{ $domain }}:2379
{{ include "pyetcd.etcdctlTls" . }}
{{- end }}

{{- if .Values.tls.peer.enabled }}
ETCD_PEER_CERT_FILE: /run/etcd/peer/tls.crt
ETCD_PEER_KEY_FILE: /run/etcd/peer/tls.key
ETCD_PEER_TRUSTED_CA_FILE: /run/etcd/peer/ca.crt
ETCD_PEER_CLIENT_CERT_AUTH: true
{{- /* The authority may also sign for clients. Only the certificate that the members share covers this name. */}}
ETCD_PEER_CERT_ALLOWED_HOSTNAME: {{ include "pyetcd.name" . }}-0.{{ $domain }}
{{- end }}

{{- if .Values.auth.enabled }}
ETCD_INITIAL_AUTH: true
ETCD_INITIAL_ROOT_PASSWORD_FILE: /run/etcd/root/password
{{- end }}

{{- if .Values.archive.enabled }}
ETCD_ARCHIVE: {{ .Values.archive.bucket | default "/mnt/archive" | quote }}
ETCD_ARCHIVE_RETENTION: {{ include "pyetcd.text" .Values.archive.retention }}
{{- if .Values.archive.keySecret }}
ETCD_ARCHIVE_KEY_FILE: /run/etcd/archive/key
{{- end }}
{{- end }}
{{- end -}}

{{/* The fields that the member's container shares with the one that restores. */}}
{{- define "pyetcd.member" -}}
{{ include "pyetcd.container" . }}
envFrom:
  - configMapRef: {name: {{ include "pyetcd.name" . }}-members}
  {{- if and .Values.archive.enabled .Values.archive.credentialsSecret }}
  - secretRef: {name: {{ quote .Values.archive.credentialsSecret }}}
  {{- end }}
  {{- range .Values.environmentFrom }}
  - {{ toJson . }}
  {{- end }}
env:
  - name: ETCD_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  {{- if include "pyetcd.hasSteward" . }}
  - name: STEWARD_POD_UID
    valueFrom: {fieldRef: {fieldPath: metadata.uid}}
  {{- end }}
  {{- $settings := include "pyetcd.settings" . | fromYaml }}
  {{- range $name, $value := .Values.environment }}
  {{- $_ := set $settings $name $value }}
  {{- end }}
  {{- range $name, $value := $settings }}
  - {name: {{ quote $name }}, value: {{ include "pyetcd.text" $value }}}
  {{- end }}
resources: {{ default dict .Values.resources | toJson }}
terminationMessagePolicy: FallbackToLogsOnError
volumeMounts:
  - {name: data, mountPath: /var/lib/etcd}
  - {name: tmp, mountPath: /tmp}
  {{- if .Values.tls.client.enabled }}
  - {name: client-tls, mountPath: /run/etcd/client, readOnly: true}
  {{- end }}
  {{- if .Values.tls.peer.enabled }}
  - {name: peer-tls, mountPath: /run/etcd/peer, readOnly: true}
  {{- end }}
  {{- if and .Values.archive.enabled .Values.archive.keySecret }}
  - {name: archive-key, mountPath: /run/etcd/archive, readOnly: true}
  {{- end }}
  {{- if and .Values.archive.enabled .Values.archive.claim }}
  - {name: archive, mountPath: /mnt/archive}
  {{- end }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end -}}
