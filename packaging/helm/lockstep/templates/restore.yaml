{{- $restore := .Values.restore }}
{{- if or $restore.claim $restore.survivor }}
{{- $pod := $restore.survivor | default (printf "%s-0" (include "lockstep.name" .)) }}
{{- if and $restore.claim (not (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s" $pod))) }}
# The StatefulSet finds this claim by its name.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $pod }}
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "lockstep.nodeSelector" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  {{- include "lockstep.claim" .Values.storage.data | nindent 2 }}
---
{{- end }}
# A hook, so that Helm reports its failure, and no rollback or restart of a pod repeats it.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "lockstep.metadata" (list . "-restore") | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
spec:
  backoffLimit: 0
  template:
    metadata:
      {{- include "lockstep.toolMetadata" (list . "restore") | nindent 6 }}
    spec:
      {{- include "lockstep.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: restore
          {{- include "lockstep.container" . | nindent 10 }}
          command:
            - /usr/bin/lockstepd
            {{- if $restore.claim }}
            - backup
            - restore
            - {{ printf "/backups/%s" $restore.path | quote }}
            - --members=config
            {{- else }}
            - recover
            {{- end }}
            - --config=/etc/lockstep/node.yaml
            - --node={{ $pod }}
            - --advertise={{ $pod }}.{{ include "lockstep.nodesHost" . }}:7411
          args: {{ toJson $restore.flags }}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: config, mountPath: /etc/lockstep, readOnly: true}
            - {name: data, mountPath: /var/lib/lockstep}
            {{- if $restore.claim }}
            - {name: backups, mountPath: /backups, readOnly: true}
            {{- end }}
      volumes:
        - {{ include "lockstep.nodeVolume" . | indent 10 | trim }}
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $pod }}}
        {{- with $restore.claim }}
        - name: backups
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
{{- end }}
