{{- $metadata := include "lockstep.toolMetadata" (list . "test") | fromYaml }}
{{- $hook := dict "helm.sh/hook" "test" }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "lockstep.name" . }}-test
  namespace: {{ quote .Release.Namespace }}
  {{- merge (dict "annotations" $hook) $metadata | toYaml | nindent 2 }}
spec:
  {{- include "lockstep.pod" . | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: test
      {{- include "lockstep.operatorContainer" . | nindent 6 }}
      args: [lock, /helm-test, --wait=1m, --timeout=2m, --, /usr/bin/lockstep, locks, /helm-test]
  volumes:
    - {{ include "lockstep.operatorVolume" . | indent 6 | trim }}
