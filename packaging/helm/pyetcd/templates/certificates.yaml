{{- $name := include "pyetcd.name" . }}
{{- $members := printf "*.%s" (include "pyetcd.domain" .) }}
{{- $service := printf "%s.%s" $name .Release.Namespace }}
{{- $names := dict
  "peer" (list $members)
  "client" (concat
    (list $members $name $service (printf "%s.svc" $service) (printf "%s.svc.%s" $service .Values.clusterDomain) "localhost")
    (default list .Values.tls.certManager.extraNames))
}}
{{- range $side, $hosts := $names }}
{{- $tls := get $.Values.tls $side }}
{{- if and $tls.enabled (not $tls.secret) }}
---
# It has no common name, because a client's common name is a user.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ $side }}
  labels: {{- include "pyetcd.labels" $ | nindent 4 }}
spec:
  secretName: {{ include (printf "pyetcd.%sSecret" $side) $ }}
  issuerRef: {{ toJson $.Values.tls.certManager.issuerRef }}
  {{- with $.Values.tls.certManager.duration }}
  duration: {{ . }}
  {{- end }}
  dnsNames: {{ toJson $hosts }}
  {{- if eq $side "client" }}
  ipAddresses: [127.0.0.1]
  {{- end }}
  usages: [digital signature, server auth, client auth]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
{{- end }}
{{- end }}
