{{/* The prefix of all names. */}}
{{- define "lockstep.name" -}}
{{- $usual := contains "lockstep" .Release.Name | ternary .Release.Name (printf "%s-lockstep" .Release.Name) -}}
{{- .Values.fullnameOverride | default $usual -}}
{{- end -}}

{{- define "lockstep.cluster" -}}
{{- .Values.cluster | default (include "lockstep.name" .) -}}
{{- end -}}

{{/* The DNS name of the ready nodes. */}}
{{- define "lockstep.serviceHost" -}}
{{ include "lockstep.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The DNS name of all nodes. Each pod has a name below it. */}}
{{- define "lockstep.nodesHost" -}}
{{ include "lockstep.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The address of each member, by its ID. */}}
{{- define "lockstep.members" -}}
{{- range until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" (include "lockstep.name" $) . }}
{{ $pod }}: {{ $pod }}.{{ include "lockstep.nodesHost" $ }}:7411
{{- end }}
{{- end -}}

{{/* The Secret with a certificate. Takes the root, and "nodes", "operator" or "prometheus". */}}
{{- define "lockstep.secret" -}}
{{- $root := first . -}}
{{- $role := last . -}}
{{- if eq $root.Values.tls.source "secret" -}}
{{- get $root.Values.tls.secrets $role | required (printf "tls.source is secret, so tls.secrets.%s must name a Secret" $role) -}}
{{- else -}}
{{ include "lockstep.name" $root }}-{{ $role }}
{{- end -}}
{{- end -}}

{{/* Selectors cannot change, so these labels have no version. */}}
{{- define "lockstep.releaseSelector" -}}
app.kubernetes.io/name: lockstep
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end -}}

{{- define "lockstep.nodeSelector" -}}
{{ include "lockstep.releaseSelector" . }}
app.kubernetes.io/component: node
{{- end -}}

{{/* The metadata of an object. Takes the root, and the suffix of the name. It ends with the labels, so the caller can add some. */}}
{{- define "lockstep.metadata" -}}
{{- $root := first . -}}
name: {{ include "lockstep.name" $root }}{{ last . }}
namespace: {{ quote $root.Release.Namespace }}
labels:
  {{- include "lockstep.releaseSelector" $root | nindent 2 }}
  app.kubernetes.io/version: {{ $root.Chart.AppVersion | replace "+" "_" | quote }}
  app.kubernetes.io/managed-by: {{ $root.Release.Service }}
  helm.sh/chart: lockstep-{{ $root.Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* The label job of the nodes' metrics. */}}
{{- define "lockstep.job" -}}
lockstep-{{ .Release.Namespace }}/{{ include "lockstep.name" . }}
{{- end -}}

{{/* The name by which clients recognise the certificate of the nodes. */}}
{{- define "lockstep.serverName" -}}
{{ .Values.config | default dict | dig "tls" "server-name" "node.lockstep.internal" }}
{{- end -}}
