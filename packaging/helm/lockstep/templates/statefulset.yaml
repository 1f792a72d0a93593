{{- /* The spec of a claim. Takes an entry of the value storage. */ -}}
{{- define "lockstep.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .class }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ quote .size }}}
{{- end -}}

apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "lockstep.metadata" (list . "") | nindent 2 }}
spec:
  serviceName: {{ include "lockstep.name" . }}-nodes
  replicas: {{ .Values.stopped | ternary 0 .Values.replicas }}
  # No node is ready before a majority runs.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "lockstep.nodeSelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "lockstep.nodeSelector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        checksum/config: {{ include "lockstep.config" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "lockstep.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      {{- if .Values.onePerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "lockstep.nodeSelector" . | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.zoneSpread }}
          labelSelector:
            matchLabels:
              {{- include "lockstep.nodeSelector" . | nindent 14 }}
      containers:
        - name: lockstep
          {{- include "lockstep.container" . | nindent 10 }}
          command: [/usr/bin/lockstepd]
          args:
            - serve
            - --config=/etc/lockstep/node.yaml
            - --node=$(POD_NAME)
            - --advertise=$(POD_NAME).{{ include "lockstep.nodesHost" . }}:7411
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: tls, containerPort: 7411, protocol: TCP}
            - {name: quic, containerPort: 7411, protocol: UDP}
            - {name: admin, containerPort: 7421, protocol: TCP}
            {{- if .Values.redis.enabled }}
            - {name: redis, containerPort: 6379, protocol: TCP}
            {{- end }}
          # Reading a large snapshot takes a while.
          startupProbe:
            httpGet: {scheme: HTTPS, port: 7421, path: /healthz}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          # It must not depend on the quorum: a restart does not help a node that waits for the others.
          livenessProbe:
            httpGet: {scheme: HTTPS, port: 7421, path: /healthz}
            timeoutSeconds: 5
            failureThreshold: 6
            terminationGracePeriodSeconds: 30
          readinessProbe:
            httpGet: {scheme: HTTPS, port: 7421, path: /readyz}
            periodSeconds: 3
            timeoutSeconds: 3
            failureThreshold: 2
          # A rollout ignores the disruption budget, and stops a pod although another one is down.
          lifecycle:
            preStop:
              exec:
                command:
                  - /usr/bin/lockstepd
                  - prestop
                  - --admin-listen=:7421
                  - --timeout={{ sub .Values.terminationGracePeriodSeconds 20 }}s
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: config, mountPath: /etc/lockstep, readOnly: true}
            - {name: data, mountPath: /var/lib/lockstep}
            - {name: backups, mountPath: /var/backups/lockstep}
      volumes:
        - {{ include "lockstep.nodeVolume" . | indent 10 | trim }}
  # Backups have their own volume. They also keep nodes that have all lost their data from forming a new, empty cluster.
  volumeClaimTemplates:
    {{- range $name, $storage := .Values.storage }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: {{ $name }}}
      spec:
        {{- include "lockstep.claim" $storage | nindent 8 }}
    {{- end }}
