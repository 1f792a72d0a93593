{{- if eq .Values.tls.source "cert-manager" }}
{{- $name := include "lockstep.name" . }}
{{- if not .Values.tls.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "lockstep.metadata" (list . "-self-signed") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "lockstep.metadata" (list . "-ca") | nindent 2 }}
spec:
  isCA: true
  commonName: {{ $name }} CA
  secretName: {{ $name }}-ca
  duration: 87600h0m0s
  # Keep the key when renewing the CA, so that old and new certificates remain compatible.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef: {kind: Issuer, name: {{ $name }}-self-signed}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "lockstep.metadata" (list . "") | nindent 2 }}
spec:
  ca: {secretName: {{ $name }}-ca}
{{- end }}

{{- range $suffix, $subject := include "lockstep.certificates" . | fromYaml }}
{{- if hasPrefix "client-" $suffix }}
---
# cert-manager fills in this Secret, but by default never deletes it. It is part of the release so that
# removing the client deletes it, along with its replicated copies. It has no type, because the type
# kubernetes.io/tls requires data, and cert-manager keeps the type of an existing Secret.
apiVersion: v1
kind: Secret
metadata:
  {{- include "lockstep.metadata" (list $ (printf "-%s" $suffix)) | nindent 2 }}
{{- end }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "lockstep.metadata" (list $ (printf "-%s" $suffix)) | nindent 2 }}
spec:
  {{- toYaml $subject | nindent 2 }}
  secretName: {{ $name }}-{{ $suffix }}
  {{- with include "lockstep.secretAnnotations" (list $ $suffix) }}
  secretTemplate:
    annotations:
      {{- . | nindent 6 }}
  {{- end }}
  duration: {{ mul $.Values.tls.days 24 }}h0m0s
  usages: [digital signature, client auth{{ if $subject.dnsNames }}, server auth{{ end }}]
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {{ $.Values.tls.issuerRef | default (dict "kind" "Issuer" "name" $name) | toJson }}
{{- end }}
{{- end }}
