{{/* What the pods of members and jobs share. */}}

{{- define "pyetcd.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (include "pyetcd.text" (.Values.image.tag | default .Chart.Version) | trimAll "\"") | quote }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end -}}

{{- define "pyetcd.pod" -}}
{{- /* A Service named etcd would add variables that begin with ETCD_. */ -}}
enableServiceLinks: false
{{- if .Values.openshift }}
securityContext: {{ omit (default dict .Values.podSecurityContext) "runAsUser" "runAsGroup" "fsGroup" | toJson }}
{{- else }}
securityContext: {{ default dict .Values.podSecurityContext | toJson }}
{{- end }}
{{- range $field := list "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end -}}

{{/* The variables with which etcdctl uses the Secret that is mounted at /run/etcd/client. */}}
{{- define "pyetcd.etcdctlTls" -}}
ETCDCTL_CACERT: /run/etcd/client/ca.crt
{{- if .Values.tls.client.requireCertificates }}
ETCDCTL_CERT: /run/etcd/client/tls.crt
ETCDCTL_KEY: /run/etcd/client/tls.key
{{- end }}
{{- end -}}

{{/*
The template of a pod that runs files/SCRIPT.sh, with etcdctl set up as root.

Takes a dict of `chart` (the top context), `script`, `env` (a list) and optionally `claim`, which is mounted
at /mnt/SCRIPT.
*/}}
{{- define "pyetcd.job" -}}
{{- $values := .chart.Values -}}
{{- /* The Services and the disruption budget must not select it. */ -}}
{{- $labels := dict "app.kubernetes.io/name" (printf "pyetcd-%s" .script) "app.kubernetes.io/instance" .chart.Release.Name -}}
metadata:
  labels: {{ merge $labels (default dict ($values.jobs).podLabels) | toJson }}
  {{- with ($values.jobs).podAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- include "pyetcd.pod" .chart | nindent 2 }}
  automountServiceAccountToken: false
  {{- with $values.serviceAccountName }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  restartPolicy: Never
  containers:
    - name: {{ .script }}
      {{- include "pyetcd.container" .chart | nindent 6 }}
      command:
        - sh
        - -c
        - {{ .chart.Files.Get (printf "files/%s.sh" .script) | toYaml | indent 8 | trim }}
      env:
        - {name: ETCDCTL_ENDPOINTS, value: {{ include "pyetcd.serviceUrl" .chart | quote }}}
        - {name: ETCDCTL_DIAL_TIMEOUT, value: 10s}
        {{- if $values.tls.client.enabled }}
        {{- range $name, $value := include "pyetcd.etcdctlTls" .chart | fromYaml }}
        - {name: {{ $name }}, value: {{ $value }}}
        {{- end }}
        {{- end }}
        {{- if $values.auth.enabled }}
        - {name: ETCDCTL_USER, value: root}
        - name: ETCDCTL_PASSWORD
          valueFrom:
            secretKeyRef: {name: {{ quote $values.auth.secret }}, key: {{ quote $values.auth.key }}}
        {{- end }}
        {{- range .env }}
        - {{ toJson . }}
        {{- end }}
      resources: {{ default dict ($values.jobs).resources | toJson }}
      terminationMessagePolicy: FallbackToLogsOnError
      volumeMounts:
        - {name: tmp, mountPath: /tmp}
        {{- if $values.tls.client.enabled }}
        - {name: client-tls, mountPath: /run/etcd/client, readOnly: true}
        {{- end }}
        {{- if .claim }}
        - {name: {{ .script }}, mountPath: /mnt/{{ .script }}}
        {{- end }}
  volumes:
    - {name: tmp, emptyDir: {}}
    {{- if $values.tls.client.enabled }}
    - name: client-tls
      secret:
        secretName: {{ $values.tls.client.jobSecret | default (include "pyetcd.clientSecret" .chart) | quote }}
    {{- end }}
    {{- if .claim }}
    - {name: {{ .script }}, persistentVolumeClaim: {claimName: {{ quote .claim }}}}
    {{- end }}
{{- end -}}
