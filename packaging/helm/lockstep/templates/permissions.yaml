{{- if and (or .Values.permissions.rules .Values.passwords) (not .Values.stopped) }}
{{- $suffix := printf "-permissions-%s" (include "lockstep.run" .) }}
{{- if .Values.permissions.rules }}
{{- $rules := .Values.permissions.rules }}
{{- range .Values.operators }}
{{- $rules = append $rules (dict "principal" . "path" "/" "permissions" "admin") }}
{{- end }}
# The name is unique to this revision so that the Job never reads a stale cached copy.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "lockstep.metadata" (list . $suffix) | nindent 2 }}
data:
  permissions.yaml: |
    {{- dict "rules" (uniq $rules) "quotas" .Values.permissions.quotas | toYaml | nindent 4 }}
---
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "lockstep.metadata" (list . $suffix) | nindent 2 }}
spec:
  template:
    metadata:
      {{- include "lockstep.toolMetadata" (list . "permissions") | nindent 6 }}
    spec:
      {{- include "lockstep.pod" . | nindent 6 }}
      restartPolicy: Never
      # Init containers run in order. Load the rules first, because a password grants access to every lock until rules exist.
      # The long timeouts let the Job wait until an operator has created the cluster.
      initContainers:
        {{- if .Values.permissions.rules }}
        - name: rules
          {{- include "lockstep.operatorContainer" . | nindent 10 }}
          args: [acl, load, /etc/lockstep/permissions.yaml, --yes, --timeout=720h]
        {{- end }}
        {{- range $i, $password := .Values.passwords }}
        - name: password-{{ $i }}
          {{- include "lockstep.operatorContainer" $ | nindent 10 }}
          args: [passwords, issue, {{ quote $password.principal }}, --file=/etc/lockstep/password-{{ $i }}, --timeout=720h]
        {{- end }}
      containers:
        - name: result
          {{- include "lockstep.operatorContainer" . | nindent 10 }}
          args: [acl]
      volumes:
        - {{ include "lockstep.operatorVolume" . | indent 10 | trim }}
              {{- if .Values.permissions.rules }}
              - configMap: {name: {{ include "lockstep.name" . }}{{ $suffix }}}
              {{- end }}
              {{- range $i, $password := .Values.passwords }}
              - secret:
                  name: {{ quote $password.secret }}
                  items: [{key: {{ quote $password.key }}, path: password-{{ $i }}}]
              {{- end }}
{{- end }}
