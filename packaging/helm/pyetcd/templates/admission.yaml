{{- /*
From 1.37, Kubernetes replaces every unready pod of an old revision at once. If a bad upgrade has stopped at one pod, a
crash of the next would thus move the quorum to the broken revision. No steward can prevent that, because a deleted
pod's container is never restarted. So this policy refuses the deletion.

Helm keeps both objects. Once the last binding with a StatefulSet as its parameter is gone, an API server before 1.38
stops following StatefulSets until it restarts, and a later policy would judge by outdated ones.
*/ -}}
{{- if (.Values.admissionPolicy).create -}}
{{- $name := printf "pyetcd.%s.%s" .Release.Namespace (include "pyetcd.name" .) -}}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  failurePolicy: Ignore
  paramKind: {apiVersion: apps/v1, kind: StatefulSet}
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ quote .Release.Namespace }}}
    resourceRules:
      - {apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE]}
  matchConditions:
    - name: by-the-controller
      expression: >-
        request.userInfo.username in
        ['system:serviceaccount:kube-system:statefulset-controller', 'system:kube-controller-manager']
  variables:
    - name: isProtected
      expression: >-
        oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.uid == params.metadata.uid) &&
        params.metadata.?annotations['pyetcd/protect-quorum'].orValue('') == 'true' &&
        int(oldObject.metadata.labels['apps.kubernetes.io/pod-index']) < params.spec.replicas
    - name: mayRecover
      expression: >-
        !has(oldObject.metadata.deletionTimestamp) && oldObject.status.phase in ['Pending', 'Running'] &&
        oldObject.status.?conditions.orValue([]).exists(each, each.type == 'Ready' && each.status != 'True')
    - name: updated
      expression: params.status.?updatedReplicas.orValue(0)
    # The status lags behind the pods. But if more were ready than were old, a new one has been ready.
    - name: isOnTrial
      expression: >-
        params.status.updateRevision != params.status.currentRevision && variables.updated > 0 &&
        params.status.?readyReplicas.orValue(0) <= params.status.replicas - variables.updated
  validations:
    - expression: "!(variables.isProtected && variables.mayRecover && variables.isOnTrial)"
      message: the pod keeps its old revision, because no pod is known to be ready with the new one
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels: {{- include "pyetcd.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
  paramRef:
    name: {{ include "pyetcd.name" . }}
    namespace: {{ quote .Release.Namespace }}
    parameterNotFoundAction: Allow
{{- end }}
