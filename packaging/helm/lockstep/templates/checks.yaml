{{- /* Rejects what the schema cannot express. */ -}}
{{- $name := include "lockstep.name" . }}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,44}[a-z0-9])?$" $name) }}
{{- fail (printf "%s cannot begin the names of Services and Jobs: set fullnameOverride to at most 46 letters, digits and dashes" $name) }}
{{- end }}

{{- if and (or .Values.restore.claim .Values.restore.survivor) (not .Values.stopped) }}
{{- fail "a restore needs stopped=true; to start the nodes afterwards, also clear restore.claim and restore.survivor" }}
{{- end }}
{{- if and .Values.restore.claim .Values.restore.survivor }}
{{- fail "set either restore.claim or restore.survivor" }}
{{- end }}
{{- if and .Values.restore.survivor (not (hasKey (include "lockstep.members" . | fromYaml) .Values.restore.survivor)) }}
{{- fail (printf "restore.survivor must be the pod of a node, such as %s-0" $name) }}
{{- end }}

{{- if and .Values.clients (eq .Values.tls.source "secret") }}
{{- fail "tls.source is secret, so the chart cannot issue certificates: leave clients empty" }}
{{- end }}
{{- if contains "*" (first .Values.operators) }}
{{- fail "the first of operators is the name in the chart's own certificate, and cannot be a pattern" }}
{{- end }}

{{- with lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-nodes" $name) }}
{{- $installed := get .data "node.yaml" | fromYaml }}
{{- if ne $installed.cluster (include "lockstep.cluster" $) }}
{{- fail (printf "the volumes belong to the cluster %s: set cluster to that name again" $installed.cluster) }}
{{- end }}
{{- if and $.Values.stopped (not $.Values.restore.claim) (lt (int $.Values.replicas) (len $installed.members)) }}
{{- fail "stopped nodes cannot remove members: lower replicas while the nodes run" }}
{{- end }}
{{- end }}
