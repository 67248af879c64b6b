{{- if include "pyetcd.isOn" (.Values.networkPolicy).enabled }}
# Only members reach the peer port, which asks for no password.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "pyetcd.name" . }}
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "pyetcd.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 2380}]
      from:
        - podSelector:
            matchLabels: {{- include "pyetcd.selector" . | nindent 14 }}
    - ports: [{port: 2379}]
      {{- with (.Values.networkPolicy).clientsFrom }}
      from:
        - podSelector:
            matchLabels: {{- include "pyetcd.selector" $ | nindent 14 }}
        - podSelector:
            matchLabels: {app.kubernetes.io/instance: {{ quote $.Release.Name }}}
            matchExpressions:
              - {key: app.kubernetes.io/name, operator: In, values: [pyetcd-auth, pyetcd-backup]}
        {{- toYaml . | nindent 8 }}
      {{- end }}
    - ports: [{port: 2381}]
      {{- with (.Values.networkPolicy).metricsFrom }}
      from: {{ toJson . }}
      {{- end }}
{{- end }}
