{{- /* A budget for a single node would block every drain of its machine. */ -}}
{{- if gt (int .Values.replicas) 1 }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "lockstep.metadata" (list . "") | nindent 2 }}
spec:
  # A majority of the members, however many pods there are.
  minAvailable: {{ div .Values.replicas 2 | add1 }}
  selector:
    matchLabels:
      {{- include "lockstep.nodeSelector" . | nindent 6 }}
{{- end }}
