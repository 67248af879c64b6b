{{- $hasSteward := include "pyetcd.hasSteward" . -}}
{{- $hasSweeper := and (include "pyetcd.canWait" .) (include "pyetcd.isOn" (.Values.sweeper).enabled) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "pyetcd.name" . }}
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
  annotations:
    pyetcd/protect-quorum: {{ include "pyetcd.isOn" .Values.protectQuorum | default "false" | quote }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ include "pyetcd.peerService" . }}
  # The first members need each other to become ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "pyetcd.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "pyetcd.labels" . | fromYaml) (default dict .Values.podLabels) | toYaml | nindent 8 }}
      {{- $annotations := dict "kubectl.kubernetes.io/default-container" "etcd" }}
      {{- if $hasSteward }}
      {{- $_ := set $annotations "checksum/steward" ((.Files.Glob "files/steward/*.py").AsConfig | sha256sum) }}
      {{- end }}
      annotations: {{ merge $annotations (default dict .Values.podAnnotations) | toJson }}
    spec:
      {{- include "pyetcd.pod" . | nindent 6 }}
      {{- if $hasSteward }}
      serviceAccountName: {{ .Values.serviceAccountName | default (printf "%s-steward" (include "pyetcd.name" .)) | quote }}
      automountServiceAccountToken: true
      {{- else }}
      {{- /* An upgrade that left the name out would keep the steward's account. */}}
      serviceAccountName: {{ .Values.serviceAccountName | default "default" | quote }}
      automountServiceAccountToken: false
      {{- end }}
      terminationGracePeriodSeconds: {{ include "pyetcd.graceSeconds" . }}
      {{- if $hasSweeper }}
      shareProcessNamespace: true
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson . }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- else }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "pyetcd.selector" $ | nindent 20 }}
      {{- end }}
      {{- with .Values.restore.from }}
      initContainers:
        - name: restore
          command:
            - sh
            - -c
            - {{ $.Files.Get "files/restore.sh" | toYaml | indent 12 | trim }}
            - restore
            {{- if eq . "archive" }}
            - $(ETCD_ARCHIVE)
            {{- if $.Values.archive.keySecret }}
            - --archive-key-file=$(ETCD_ARCHIVE_KEY_FILE)
            {{- end }}
            {{- else }}
            - {{ printf "/mnt/restore/%s" . | quote }}
            {{- end }}
            {{- range $.Values.restore.flags }}
            - {{ quote . }}
            {{- end }}
          {{- include "pyetcd.member" $ | nindent 10 }}
            {{- if ne . "archive" }}
            - {name: restore, mountPath: /mnt/restore, readOnly: true}
            {{- end }}
      {{- end }}
      containers:
        - name: etcd
          command:
            {{- if $hasSteward }}
            - sh
            - -c
            - {{ .Files.Get "files/steward.sh" | toYaml | indent 12 | trim }}
            - steward
            {{- end }}
            - etcd
          {{- include "pyetcd.member" . | nindent 10 }}
            {{- if $hasSteward }}
            - {name: steward, mountPath: /run/etcd/steward, readOnly: true}
            {{- if .Values.tls.client.enabled }}
            - {name: steward-tls, mountPath: /run/etcd/steward-tls, readOnly: true}
            {{- end }}
            {{- end }}
            {{- if .Values.auth.enabled }}
            - {name: root-password, mountPath: /run/etcd/root, readOnly: true}
            {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          {{- include "pyetcd.probes" . | trim | nindent 10 }}
        {{- if $hasSweeper }}
        - name: sweeper
          command:
            - sh
            - -c
            - {{ .Files.Get "files/sweeper.sh" | toYaml | indent 12 | trim }}
          {{- include "pyetcd.container" . | nindent 10 }}
          env:
            - name: SWEEPER_POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: STEWARD_NAMESPACE, value: {{ quote .Release.Namespace }}}
          volumeMounts:
            - {name: steward, mountPath: /run/etcd/steward, readOnly: true}
          {{- /* Equal requests and limits leave the pod's class of service to the member's resources. */}}
          {{- $little := dict "cpu" "50m" "memory" "32Mi" }}
          resources: {{ (.Values.sweeper).resources | default (dict "requests" $little "limits" $little) | toJson }}
        {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        {{- /* Only founding the cluster, and adding and removing members, need the optional Secrets. */}}
        {{- if .Values.auth.enabled }}
        - name: root-password
          secret:
            secretName: {{ quote .Values.auth.secret }}
            items: [{key: {{ quote .Values.auth.key }}, path: password}]
            optional: true
        {{- end }}
        {{- if $hasSteward }}
        - {name: steward, configMap: {name: {{ include "pyetcd.name" . }}-steward}}
        {{- if .Values.tls.client.enabled }}
        - name: steward-tls
          secret:
            secretName: {{ .Values.tls.client.jobSecret | default (include "pyetcd.clientSecret" .) | quote }}
            optional: true
        {{- end }}
        {{- end }}
        {{- if .Values.tls.client.enabled }}
        - {name: client-tls, secret: {secretName: {{ include "pyetcd.clientSecret" . | quote }}}}
        {{- end }}
        {{- if .Values.tls.peer.enabled }}
        - {name: peer-tls, secret: {secretName: {{ include "pyetcd.peerSecret" . | quote }}}}
        {{- end }}
        {{- if and .Values.archive.enabled .Values.archive.keySecret }}
        - {name: archive-key, secret: {secretName: {{ quote .Values.archive.keySecret }}}}
        {{- end }}
        {{- if and .Values.archive.enabled .Values.archive.claim }}
        - {name: archive, persistentVolumeClaim: {claimName: {{ quote .Values.archive.claim }}}}
        {{- end }}
        {{- if and .Values.restore.from (ne .Values.restore.from "archive") }}
        - {name: restore, persistentVolumeClaim: {claimName: {{ quote .Values.restore.claim }}}}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ include "pyetcd.text" .Values.persistence.size }}}
