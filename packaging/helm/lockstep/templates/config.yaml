{{- /* Options that other templates depend on. Users cannot override them. */ -}}
{{- define "lockstep.fixedConfig" -}}
cluster: {{ include "lockstep.cluster" . | quote }}
listen: ":7411"
data: /var/lib/lockstep
operators: {{ toJson .Values.operators }}
backup:
  directory: /var/backups/lockstep
admin:
  listen: ":7421"
redis:
  listen: {{ .Values.redis.enabled | ternary ":6379" "" | quote }}
tls:
  ca: ca.crt
  certificate: tls.crt
  key: tls.key
  nodes: ["dns:*.{{ include "lockstep.nodesHost" . }}"]
{{- end -}}

{{- /* Node configuration without the member lists, so that scaling does not change the checksum and restart existing pods. */ -}}
{{- define "lockstep.config" -}}
{{- $fixed := include "lockstep.fixedConfig" . | fromYaml }}
{{- range $key, $value := .Values.config }}
  {{- if and (kindIs "map" $value) (kindIs "map" (get $fixed $key)) }}
    {{- range keys $value }}
      {{- if hasKey (get $fixed $key) . }}
        {{- fail (printf "config.%s.%s is managed by the chart: remove it from your values" $key .) }}
      {{- end }}
    {{- end }}
  {{- else if or (hasKey $fixed $key) (has $key (list "node" "advertise" "members")) }}
    {{- fail (printf "config.%s is managed by the chart: remove it from your values" $key) }}
  {{- end }}
{{- end }}
{{- $defaults := dict "admin" (dict "principals" (list "prometheus")) }}
{{- if or (eq .Values.tls.source "generated") (and (eq .Values.tls.source "cert-manager") (not .Values.tls.issuerRef)) }}
  {{- /* The CA is dedicated to this release, so any client name it signs can be trusted. */}}
  {{- $defaults = set $defaults "tls" (dict "clients" (list "cn:*")) }}
{{- else if not (dig "tls" "clients" "" (.Values.config | default dict)) }}
  {{- fail "an external CA requires explicit naming rules: set config.tls.clients (see docs/deploy/kubernetes.md)" }}
{{- end }}
{{- merge $fixed (deepCopy (.Values.config | default dict)) $defaults | toYaml }}
{{- end -}}

apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "lockstep.metadata" (list . "-nodes") | nindent 2 }}
data:
  node.yaml: |
    {{- $members := include "lockstep.members" . | fromYaml }}
    {{- $lists := dict "members" $members }}
    {{- if .Values.redis.enabled }}
      {{- $sentinels := values $members | sortAlpha | join "," | replace ":7411" ":6379" | splitList "," }}
      {{- $lists = set $lists "redis" (dict "sentinels" $sentinels) }}
    {{- end }}
    {{- merge (include "lockstep.config" . | fromYaml) $lists | toYaml | nindent 4 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "lockstep.metadata" (list . "-client") | nindent 2 }}
  {{- with dig "configMap" dict (.Values.clientAnnotations | default dict) }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  # The first endpoint has a stable IP, so stale DNS caches do not affect it. The second works even if no node is ready.
  client.yaml: |
    clusters:
      {{ include "lockstep.cluster" . | quote }}:
        endpoints: ["{{ include "lockstep.serviceHost" . }}:7411", "{{ include "lockstep.nodesHost" . }}:7411"]
        server-name: {{ include "lockstep.serverName" . }}
        ca: ca.crt
        cert: tls.crt
        key: tls.key
