{{- /*
The list of members is not in the pods' template, so that scaling restarts nobody.

Once the cluster has served, its state stays `existing`. Otherwise pods without data could create a second cluster
while they cannot reach the first. `lookup` finds nothing under `helm template`.
*/ -}}
{{- $name := include "pyetcd.name" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $before := dig "data" dict (lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-members" $name)) -}}
{{- $served := or (dig "status" "readyReplicas" 0 $set) (eq (get $before "ETCD_INITIAL_CLUSTER_STATE") "existing") -}}

{{- range dig "items" list (lookup "apps/v1" "StatefulSet" .Release.Namespace "") -}}
  {{- $selector := dig "spec" "selector" "matchLabels" dict . -}}
  {{- if and (deepEqual $selector (include "pyetcd.selector" $ | fromYaml)) (ne .metadata.name $name) -}}
    {{- fail (printf "fullnameOverride cannot change, because an empty cluster would replace %s. Restore a backup into a new release." .metadata.name) -}}
  {{- end -}}
{{- end -}}

{{- if $served -}}
  {{- if and $before (not (hasSuffix (printf ".svc.%s:2380" .Values.clusterDomain) (get $before "ETCD_INITIAL_CLUSTER"))) -}}
    {{- fail "clusterDomain cannot change, because the members have stored each other's URLs. Restore a backup into a new release." -}}
  {{- end -}}
  {{- if ne .Values.tls.peer.enabled (contains "=https://" (get $before "ETCD_INITIAL_CLUSTER")) -}}
    {{- fail "tls.peer.enabled cannot change, because the members have stored each other's URLs. Restore a backup into a new release." -}}
  {{- end -}}
  {{- range $at := untilStep (int (get $before "REPLICAS" | default .Values.replicas)) (int .Values.replicas) 1 -}}
    {{- $claim := printf "data-%s-%d" $name $at -}}
    {{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim -}}
      {{- fail (printf "The claim %s holds the data of a removed member, which cannot start again. Delete the claim before you raise replicas." $claim) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}

apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-members
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
data:
  REPLICAS: {{ int .Values.replicas | quote }}
  ETCD_INITIAL_CLUSTER: {{ include "pyetcd.initialCluster" . | quote }}
  ETCD_INITIAL_CLUSTER_STATE: {{ .Values.initialClusterState | default (ternary "new" "existing" (not $served)) }}
