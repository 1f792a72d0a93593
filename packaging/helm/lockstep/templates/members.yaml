{{- define "lockstep.membersPod" -}}
metadata:
  {{- include "lockstep.toolMetadata" (list . "members") | nindent 2 }}
spec:
  {{- include "lockstep.pod" . | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: members
      {{- include "lockstep.operatorContainer" . | nindent 6 }}
      args:
        - members
        - apply
        - --timeout=2m
        - --yes
        {{- range $id, $address := include "lockstep.members" . | fromYaml }}
        - {{ $id }}={{ $address }}
        {{- end }}
  volumes:
    - {{ include "lockstep.operatorVolume" . | indent 6 | trim }}
{{- end -}}

{{- if not .Values.stopped }}
# Adds new nodes, and admits new volumes. It is not a hook: `helm upgrade --wait` would first wait for pods that wait for this Job.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "lockstep.metadata" (list . (printf "-members-%s" (include "lockstep.run" .))) | nindent 2 }}
spec:
  template:
    {{- include "lockstep.membersPod" . | nindent 4 }}

{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-nodes" (include "lockstep.name" .)) }}
{{- $members := dig "data" "node.yaml" "members: {}" $installed | fromYaml | dig "members" dict }}
{{- if lt (int .Values.replicas) (len $members) }}
---
# Removes members before their pods. Other upgrades have no such hook, so that they can repair a cluster without a quorum.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "lockstep.metadata" (list . "-shrink") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # It must not remove members long after Helm has given up.
  activeDeadlineSeconds: 240
  backoffLimit: 1
  template:
    {{- include "lockstep.membersPod" . | nindent 4 }}
{{- end }}
{{- end }}
