{{- /* Refuses upgrades that cannot work. `lookup` finds nothing under `helm template`. */ -}}
{{- $name := include "pyetcd.name" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $before := dig "data" "ETCD_INITIAL_CLUSTER" "" (lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-members" $name)) -}}
{{- $record := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-founding" $name) -}}
{{- $recorded := dig "data" "served" "" $record -}}
{{- $ready := dig "status" "readyReplicas" 0 $set -}}

{{- if .Values.archive.s3 -}}
  {{- fail "archive.s3 is now archive.bucket. Move the URL there. If you reuse the release's values, also pass --set archive.s3=" -}}
{{- end -}}

{{- /* Another chart's pods have their peers in a variable. */ -}}
{{- range dig "spec" "template" "spec" "containers" list $set -}}
  {{- range .env -}}
    {{- if eq .name "ETCD_INITIAL_CLUSTER" }}{{ $before = $before | default .value }}{{ end -}}
  {{- end -}}
{{- end -}}

{{- /* A pod of Bitnami's charts 9 and 10 may have this hook. Its successor would start as a removed member. */ -}}
{{- range dig "spec" "template" "spec" "containers" list $set -}}
  {{- if has "/opt/bitnami/scripts/etcd/prestop.sh" (dig "lifecycle" "preStop" "exec" "command" list .) -}}
    {{- fail "The running pods remove their members as they stop. First upgrade with Bitnami's chart and removeMemberOnContainerTermination=false." -}}
  {{- end -}}
{{- end -}}

{{- /* Kubernetes refuses these changes too, but only after the Services have lost their pods. */ -}}
{{- with $set.spec -}}
  {{- if ne .serviceName (include "pyetcd.peerService" $) -}}
    {{- fail (printf "peerServiceName cannot change. Set it to %s." .serviceName) -}}
  {{- end -}}
  {{- if not (deepEqual .selector.matchLabels (include "pyetcd.selector" $ | fromYaml)) -}}
    {{- fail (printf "selectorLabels cannot change. Set them to %s." (toJson .selector.matchLabels)) -}}
  {{- end -}}
{{- end -}}

{{- range dig "items" list (lookup "apps/v1" "StatefulSet" .Release.Namespace "") -}}
  {{- $selector := dig "spec" "selector" "matchLabels" dict . -}}
  {{- if and (deepEqual $selector (include "pyetcd.selector" $ | fromYaml)) (ne .metadata.name $name) -}}
    {{- fail (printf "fullnameOverride cannot change, because an empty cluster would replace this one. Set it to %s, or restore a backup into a new release." .metadata.name) -}}
  {{- end -}}
{{- end -}}

{{- /* Policies add up, so a new one that admits all clients would undo another that keeps some out. */ -}}
{{- $policy := default dict .Values.networkPolicy -}}
{{- if and (include "pyetcd.isOn" $policy.enabled) (not $policy.clientsFrom) -}}
  {{- $labels := merge (include "pyetcd.labels" . | fromYaml) (default dict .Values.podLabels) -}}
  {{- $selecting := list -}}
  {{- range dig "items" list (lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace "") -}}
    {{- $selector := dig "spec" "podSelector" "matchLabels" dict . -}}
    {{- if and (has "Ingress" .spec.policyTypes) (deepEqual $labels (merge (deepCopy $selector) $labels)) -}}
      {{- $selecting = append $selecting .metadata.name -}}
    {{- end -}}
  {{- end -}}
  {{- if and $selecting (not (has $name $selecting)) -}}
    {{- fail (printf "The chart's NetworkPolicy would admit clients that the policy %s keeps out. Name the clients in networkPolicy.clientsFrom, or set networkPolicy.enabled=false and close port 2380 yourself." (first $selecting)) -}}
  {{- end -}}
{{- end -}}

{{- if include "pyetcd.hasServed" . -}}
  {{- if and $before (not (hasSuffix (printf ".svc.%s:2380" .Values.clusterDomain) $before)) -}}
    {{- fail "clusterDomain cannot change, because the members have stored each other's URLs. Restore a backup into a new release." -}}
  {{- end -}}
  {{- if ne .Values.tls.peer.enabled (contains "=https://" $before) -}}
    {{- fail "tls.peer.enabled cannot change, because the members have stored each other's URLs. Restore a backup into a new release." -}}
  {{- end -}}
{{- end -}}

{{- /* No steward protects pods that have none, wait less than a day, or cannot reach Kubernetes' API. */ -}}
{{- if and $ready (include "pyetcd.isOn" .Values.protectQuorum) -}}
  {{- $replicas := int $set.spec.replicas -}}
  {{- range $at := untilStep (int .Values.replicas) $replicas 1 -}}
    {{- if not (include "pyetcd.hasSteward" $) -}}
      {{- fail (printf "replicas cannot be lowered, because no steward would remove the member %s-%d. Remove the surplus members with etcdctl, then upgrade with protectQuorum=false." $name $at) -}}
    {{- end -}}
    {{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $at) -}}
    {{- if or (not $recorded) (and $pod (not (dig "metadata" "annotations" "checksum/steward" "" $pod))) -}}
      {{- fail (printf "replicas cannot be lowered yet, because no steward would remove the member %s-%d. First upgrade with replicas=%d, and let the pods reach Kubernetes' API." $name $at $replicas) -}}
    {{- end -}}
  {{- end -}}
  {{- $awaitsRepair := and $record (ge (int $set.spec.template.spec.terminationGracePeriodSeconds) 86400) -}}
  {{- if and (not $awaitsRepair) (lt (int $ready) $replicas) -}}
    {{- fail (printf "Only %d of %d pods are ready, and the running pods stop even if the quorum needs them. Repair the others first, or set protectQuorum=false." (int $ready) $replicas) -}}
  {{- end -}}
{{- end -}}
