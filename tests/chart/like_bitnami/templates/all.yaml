{{- $name := printf "%s-etcd" .Release.Name }}
{{- $domain := printf "%s-headless.%s.svc.cluster.local" $name .Release.Namespace }}
{{- $labels := dict "app.kubernetes.io/name" "etcd" "app.kubernetes.io/component" "etcd" "app.kubernetes.io/instance" .Release.Name }}
{{- if .Values.likeChart8 }}
{{- $labels = omit $labels "app.kubernetes.io/component" }}
{{- end }}
{{- $labels = toJson $labels }}
{{- $peers := list }}
{{- range until (int .Values.replicas) }}
{{- $peers = printf "%s-%d=http://%s-%d.%s:2380" $name . $name . $domain | append $peers }}
{{- end }}
apiVersion: v1
kind: Secret
metadata: {name: {{ $name }}, labels: {{ $labels }}}
data: {etcd-root-password: {{ b64enc .Values.password }}}
---
apiVersion: v1
kind: Secret
metadata: {name: {{ $name }}-jwt-token, labels: {{ $labels }}}
data: {jwt-token.pem: {{ b64enc .Values.key }}}
{{- range $suffix, $more := dict "" "" "-headless" "clusterIP: None, publishNotReadyAddresses: true," }}
---
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}{{ $suffix }}, labels: {{ $labels }}}
spec: { {{ $more }} selector: {{ $labels }},
  ports: [{name: client, port: 2379, targetPort: client}, {name: peer, port: 2380, targetPort: peer}]}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: {{ $name }}, labels: {{ $labels }}}
spec: {minAvailable: 51%, selector: {matchLabels: {{ $labels }}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: {{ $name }}, labels: {{ $labels }}}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-headless
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  selector: {matchLabels: {{ $labels }}}
  volumeClaimTemplates:
    - {metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Gi}}}}
  template:
    metadata: {labels: {{ $labels }}}
    spec:
      automountServiceAccountToken: false
      securityContext: {fsGroup: 1001, fsGroupChangePolicy: Always}
      volumes: [{name: etcd-jwt-token, secret: {secretName: {{ $name }}-jwt-token, defaultMode: 0400}}]
      containers:
        - name: etcd
          image: {{ .Values.image }}
          command: [etcd]
          ports: [{name: client, containerPort: 2379}, {name: peer, containerPort: 2380}]
          resources: {requests: {cpu: 100m}}
          readinessProbe: {httpGet: {path: /health, port: client}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 5}
          securityContext: {{ toJson .Values.securityContext }}
          volumeMounts:
            - {name: data, mountPath: /bitnami/etcd}
            - {name: etcd-jwt-token, mountPath: /opt/bitnami/etcd/certs/token/}
          env:
            - {name: MY_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ETCD_NAME, value: $(MY_POD_NAME)}
            - {name: ETCD_DATA_DIR, value: /bitnami/etcd/data}
            - {name: ETCD_INITIAL_CLUSTER, value: {{ join "," $peers | quote }}}
            - {name: ETCD_INITIAL_CLUSTER_TOKEN, value: etcd-cluster-k8s}
            - {name: ETCD_LISTEN_PEER_URLS, value: "http://0.0.0.0:2380"}
            - {name: ETCD_LISTEN_CLIENT_URLS, value: "http://0.0.0.0:2379"}
            - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "http://$(MY_POD_NAME).{{ $domain }}:2380"}
            - name: ETCD_ADVERTISE_CLIENT_URLS
              value: http://$(MY_POD_NAME).{{ $domain }}:2379,http://{{ $name }}.{{ .Release.Namespace }}.svc.cluster.local:2379
            - name: ETCD_AUTH_TOKEN
              value: jwt,priv-key=/opt/bitnami/etcd/certs/token/jwt-token.pem,sign-method=RS256,ttl=10m
            {{- range $variable, $value := .Values.environment }}
            - {name: {{ $variable }}, value: {{ quote $value }}}
            {{- end }}
