apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "pyetcd.name" . }}
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
  annotations:
    pyetcd/protect-quorum: {{ include "pyetcd.isOn" .Values.protectQuorum | default "false" | quote }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ include "pyetcd.name" . }}-peers
  # The first members need each other to become ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "pyetcd.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "pyetcd.labels" . | fromYaml) (default dict .Values.podLabels) | toYaml | nindent 8 }}
      {{- $steward := dict "checksum/steward" ((.Files.Glob "files/steward/*.py").AsConfig | sha256sum) }}
      annotations: {{ merge $steward (default dict .Values.podAnnotations) | toJson }}
    spec:
      {{- include "pyetcd.pod" . | nindent 6 }}
      serviceAccountName: {{ .Values.serviceAccountName | default (printf "%s-steward" (include "pyetcd.name" .)) | quote }}
      automountServiceAccountToken: true
      # The steward keeps a member running for up to 30 days if the quorum needs it. Any other stops within seconds.
      terminationGracePeriodSeconds: 2592000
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
            - sh
            - -c
            - {{ .Files.Get "files/steward.sh" | toYaml | indent 12 | trim }}
            - steward
            - etcd
          {{- include "pyetcd.member" . | nindent 10 }}
            - {name: steward, mountPath: /run/etcd/steward, readOnly: true}
            {{- if .Values.tls.client.enabled }}
            - {name: steward-tls, mountPath: /run/etcd/steward-tls, readOnly: true}
            {{- end }}
            {{- if .Values.auth.enabled }}
            - {name: root-password, mountPath: /run/etcd/root, readOnly: true}
            {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # A member that reads a large database, or waits for its turn to join, gets an hour.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 1800
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: steward, configMap: {name: {{ include "pyetcd.name" . }}-steward}}
        {{- /* Only the removal of members needs the optional Secrets. */}}
        {{- if .Values.auth.enabled }}
        - name: root-password
          secret:
            secretName: {{ quote .Values.auth.secret }}
            items: [{key: {{ quote .Values.auth.key }}, path: password}]
            optional: true
        {{- end }}
        {{- if .Values.tls.client.enabled }}
        - name: steward-tls
          secret:
            secretName: {{ .Values.tls.client.jobSecret | default (include "pyetcd.clientSecret" .) | quote }}
            optional: true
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
