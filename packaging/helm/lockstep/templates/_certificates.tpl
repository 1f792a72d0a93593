{{- /* Certificate subjects, keyed by Secret name suffix. Only the node certificate has DNS names. */ -}}
{{- define "lockstep.certificates" -}}
{{- $name := include "lockstep.name" . -}}
nodes:
  commonName: Lockstep nodes
  dnsNames:
    - "*.{{ include "lockstep.nodesHost" . }}"
    - {{ include "lockstep.nodesHost" . }}
    - {{ include "lockstep.serviceHost" . }}
    - {{ $name }}.{{ .Release.Namespace }}.svc
    - {{ $name }}.{{ .Release.Namespace }}
    - {{ $name }}
    - {{ include "lockstep.serverName" . }}
    {{- range .Values.tls.extraNames }}
    - {{ quote . }}
    {{- end }}
operator:
  commonName: {{ first .Values.operators | quote }}
{{- if .Values.monitoring.serviceMonitor }}
prometheus:
  commonName: prometheus
{{- end }}
{{- range .Values.clients | default list | uniq }}
client-{{ . }}:
  commonName: {{ quote . }}
{{- end }}
{{- end -}}

{{- /* The user's annotations for a certificate Secret. Only clients have any. Arguments: root context, Secret name suffix. */ -}}
{{- define "lockstep.secretAnnotations" -}}
{{- $suffix := last . -}}
{{- range $principal, $annotations := dig "secrets" dict ((first .).Values.clientAnnotations | default dict) }}
  {{- if and $annotations (eq $suffix (printf "client-%s" $principal)) }}
    {{- toYaml $annotations }}
  {{- end }}
{{- end }}
{{- end -}}
