apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "pyetcd.name" . }}
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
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
      {{- with .Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "pyetcd.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 30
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
          command: [etcd]
          {{- include "pyetcd.member" . | nindent 10 }}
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
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
      volumes:
        - {name: tmp, emptyDir: {}}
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
