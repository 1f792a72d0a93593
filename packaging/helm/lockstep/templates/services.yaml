# Gives each pod a DNS name. The nodes have to find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "lockstep.metadata" (list . "-nodes") | nindent 2 }}
    app.kubernetes.io/component: node
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "lockstep.nodeSelector" . | nindent 4 }}
  ports:
    - {name: tls, port: 7411, protocol: TCP}
    - {name: quic, port: 7411, protocol: UDP}
    {{- if .Values.redis.enabled }}
    - {name: tcp-redis, port: 6379, protocol: TCP}
    {{- end }}
    - {name: admin, port: 7421, protocol: TCP}
---
# One address of the nodes that can serve, for HTTP and Redis.
apiVersion: v1
kind: Service
metadata:
  {{- include "lockstep.metadata" (list . "") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "lockstep.nodeSelector" . | nindent 4 }}
  ports:
    - {name: tls, port: 7411, protocol: TCP}
    {{- if .Values.redis.enabled }}
    - {name: tcp-redis, port: 6379, protocol: TCP}
    {{- end }}
