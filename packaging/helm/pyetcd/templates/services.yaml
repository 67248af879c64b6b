# Peers find each other by name before they are ready. Prometheus finds them here too.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "pyetcd.peerService" . }}
  labels:
    {{- include "pyetcd.labels" . | nindent 4 }}
    pyetcd/serves: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "pyetcd.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
    - {name: metrics, port: 2381}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "pyetcd.name" . }}
  labels:
    {{- include "pyetcd.labels" . | nindent 4 }}
    pyetcd/serves: clients
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- with .Values.service.type }}
  type: {{ . }}
  {{- end }}
  {{- with .Values.service.loadBalancerIP }}
  loadBalancerIP: {{ quote . }}
  {{- end }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector: {{- include "pyetcd.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379}
