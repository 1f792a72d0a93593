{{- /* Validation that cannot be expressed in values.schema.json. */ -}}
{{- $name := include "lockstep.name" . }}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,44}[a-z0-9])?$" $name) }}
{{- fail (printf "invalid name prefix %q: set fullnameOverride to a DNS label of at most 46 characters that starts with a letter" $name) }}
{{- end }}

{{- if and (or .Values.restore.claim .Values.restore.survivor) (not .Values.stopped) }}
{{- fail "a restore requires stopped=true; to start the cluster after a restore, clear restore.claim and restore.survivor" }}
{{- end }}
{{- if and .Values.restore.claim .Values.restore.survivor }}
{{- fail "restore.claim and restore.survivor are mutually exclusive" }}
{{- end }}
{{- if and .Values.restore.survivor (not (hasKey (include "lockstep.members" . | fromYaml) .Values.restore.survivor)) }}
{{- fail (printf "restore.survivor must be the name of a Lockstep pod, such as %s-0" $name) }}
{{- end }}

{{- if and .Values.clients (eq .Values.tls.source "secret") }}
{{- fail "clients must be empty when tls.source=secret, because the chart cannot issue certificates" }}
{{- end }}
{{- range $principal, $annotations := dig "secrets" dict (.Values.clientAnnotations | default dict) }}
{{- if $annotations }}
{{- range $.Values.operators }}
{{- if regexMatch (printf "^%s$" (regexQuoteMeta . | replace `\*` ".*")) $principal }}
{{- fail (printf "clientAnnotations.secrets.%s would copy an operator's credentials: use a principal that is not in operators" $principal) }}
{{- end }}
{{- end }}
{{- if not (has $principal $.Values.clients) }}
{{- fail (printf "clientAnnotations.secrets.%s has no Secret to annotate: add %[1]s to clients, or set it to null" $principal) }}
{{- end }}
{{- end }}
{{- end }}
{{- if contains "*" (first .Values.operators) }}
{{- fail "operators[0] cannot contain a wildcard, because it is used as the name in the operator certificate" }}
{{- end }}

{{- with lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-nodes" $name) }}
{{- $installed := get .data "node.yaml" | fromYaml }}
{{- if ne $installed.cluster (include "lockstep.cluster" $) }}
{{- fail (printf "the cluster name cannot be changed after installation: set cluster=%s" $installed.cluster) }}
{{- end }}
{{- if and $.Values.stopped (not $.Values.restore.claim) (lt (int $.Values.replicas) (len $installed.members)) }}
{{- fail "cannot reduce replicas while stopped=true: start the cluster first so that members can be removed" }}
{{- end }}
{{- end }}
