{{/* What the specs of all pods share. With lockstep.container, it meets the Pod Security Standard "restricted". */}}
{{- define "lockstep.pod" -}}
automountServiceAccountToken: false
# A Service called lockstep would set variables that begin with LOCKSTEP_.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  {{- with .Values.userID }}
  runAsUser: {{ int . }}
  runAsGroup: {{ int . }}
  fsGroup: {{ int . }}
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $key, $value := pick .Values "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "lockstep.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end -}}

{{/* The volume for /etc/lockstep of a node. It must be mounted whole: a subPath never sees a renewed certificate. */}}
{{- define "lockstep.nodeVolume" -}}
name: config
projected:
  defaultMode: 0440
  sources:
    - configMap: {name: {{ include "lockstep.name" . }}-nodes}
    - secret: {name: {{ include "lockstep.secret" (list . "nodes") }}}
{{- end -}}

{{/* The volume for /etc/lockstep of an operator. It ends with its sources, so the caller can add some. */}}
{{- define "lockstep.operatorVolume" -}}
name: config
projected:
  defaultMode: 0440
  sources:
    - configMap: {name: {{ include "lockstep.name" . }}-client}
    - secret: {name: {{ include "lockstep.secret" (list . "operator") }}}
{{- end -}}

{{/* A container that runs lockstep as an operator. The caller adds name and args. */}}
{{- define "lockstep.operatorContainer" -}}
{{ include "lockstep.container" . }}
command: [/usr/bin/lockstep]
resources: {{ toJson .Values.tools.resources }}
volumeMounts:
  - {name: config, mountPath: /etc/lockstep, readOnly: true}
{{- end -}}

{{/* The metadata of a pod that is not a node. Takes the root and the component. */}}
{{- define "lockstep.toolMetadata" -}}
{{- $root := first . -}}
labels:
  {{- include "lockstep.releaseSelector" $root | nindent 2 }}
  app.kubernetes.io/component: {{ last . }}
  {{- with $root.Values.tools.podLabels }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with $root.Values.tools.podAnnotations }}
annotations: {{ toJson . }}
{{- end }}
{{- end -}}

{{/* Ends the name of a Job that runs for each revision. Jobs cannot change, and the revision of `helm template` is always 1. */}}
{{- define "lockstep.run" -}}
{{ list .Release.Revision .Chart.Version .Chart.AppVersion .Values | toJson | sha256sum | trunc 8 }}
{{- end -}}
