{{- if eq .Values.tls.source "generated" }}
{{- $name := include "lockstep.name" . }}
{{- $ca := dict }}
{{- with lookup "v1" "Secret" .Release.Namespace (printf "%s-ca" $name) }}
  {{- $ca = buildCustomCert (get .data "tls.crt") (get .data "tls.key") }}
{{- else }}
  {{- if lookup "v1" "Secret" .Release.Namespace (printf "%s-nodes" $name) }}
    {{- fail (printf "Secret %s-ca is missing: restore it, or delete %[1]s-nodes to create a new CA (locks out all clients)" $name) }}
  {{- end }}
  {{- $ca = genCAWithKey (printf "%s CA" $name) 3650 (genPrivateKey "ecdsa") }}
{{- end }}
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  {{- include "lockstep.metadata" (list . "-ca") | nindent 2 }}
  annotations:
    # Keep the CA on uninstall, because external clients still trust it.
    helm.sh/resource-policy: keep
data:
  tls.crt: {{ b64enc $ca.Cert }}
  tls.key: {{ b64enc $ca.Key }}

{{- $days := int .Values.tls.days }}
{{- range $suffix, $subject := include "lockstep.certificates" . | fromYaml }}
{{- /* Reuse the existing certificate unless its inputs have changed or half of its lifetime has passed. */}}
{{- $inputs := list $subject $days $.Values.tls.generation $ca.Cert | toJson | sha256sum }}
{{- $old := lookup "v1" "Secret" $.Release.Namespace (printf "%s-%s" $name $suffix) }}
{{- $renewAt := dig "metadata" "annotations" "lockstep/renew-at" "0" $old | int64 }}
{{- $now := now | unixEpoch | int64 }}
{{- $certificate := dict }}
{{- if and (eq $inputs (dig "metadata" "annotations" "lockstep/inputs" "" $old)) (lt $now $renewAt) }}
  {{- $certificate = buildCustomCert (get $old.data "tls.crt") (get $old.data "tls.key") }}
{{- else }}
  {{- $certificate = genSignedCertWithKey $subject.commonName nil ($subject.dnsNames | default list) $days $ca (genPrivateKey "ecdsa") }}
  {{- $renewAt = add $now (mul $days 12 3600) }}
{{- end }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  {{- include "lockstep.metadata" (list $ (printf "-%s" $suffix)) | nindent 2 }}
  annotations:
    lockstep/inputs: {{ quote $inputs }}
    lockstep/renew-at: {{ quote $renewAt }}
    {{- with include "lockstep.secretAnnotations" (list $ $suffix) }}
    {{- . | nindent 4 }}
    {{- end }}
data:
  ca.crt: {{ b64enc $ca.Cert }}
  tls.crt: {{ b64enc $certificate.Cert }}
  tls.key: {{ b64enc $certificate.Key }}
{{- end }}
{{- end }}
