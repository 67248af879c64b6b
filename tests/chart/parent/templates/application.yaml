{{- $included := printf "%s-etcd" .Release.Name }}
{{- $etcd := dict "host" (list (printf "http://%s:2379" $included)) "user" "root" "existingSecret" $included }}
{{- if not .Values.etcd.enabled }}
{{- $etcd = .Values.externalEtcd }}
{{- end }}
{{- $labels := dict "app.kubernetes.io/name" "application" "app.kubernetes.io/instance" .Release.Name | toJson }}
# Each revision gets a new pod, which is ready once it has written to etcd.
apiVersion: apps/v1
kind: Deployment
metadata: {name: application, labels: {{ $labels }}}
spec:
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata: {labels: {{ $labels }}}
    spec:
      terminationGracePeriodSeconds: 1
      initContainers:
        - name: write
          image: {{ .Values.etcd.image }}
          command: [sh, -c, "until etcdctl put revision {{ .Release.Revision }}; do sleep 1; done"]
          resources: {requests: {cpu: 100m}}
          securityContext: {{ toJson .Values.etcd.securityContext }}
          env:
            - {name: ETCDCTL_ENDPOINTS, value: {{ join "," $etcd.host | quote }}}
            {{- if $etcd.user }}
            - {name: ETCDCTL_USER, value: {{ $etcd.user }}}
            - name: ETCDCTL_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ $etcd.existingSecret }}, key: etcd-root-password}}
            {{- end }}
      containers:
        - name: idle
          image: {{ .Values.etcd.image }}
          command: [sleep, infinity]
          securityContext: {{ toJson .Values.etcd.securityContext }}
