{{- /* PersistentVolumeClaim spec for an entry in .Values.storage. */ -}}
{{- define "lockstep.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .class }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: {storage: {{ quote .size }}}
{{- end -}}

{{- /* Appends the onePerMachine rule to the user's affinity, so that custom rules cannot disable it by accident. */ -}}
{{- define "lockstep.affinity" -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) }}
{{- if .Values.onePerMachine }}
  {{- $selector := dict "matchLabels" (include "lockstep.nodeSelector" . | fromYaml) }}
  {{- $rule := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
  {{- $key := "requiredDuringSchedulingIgnoredDuringExecution" }}
  {{- $anti := $affinity.podAntiAffinity | default dict }}
  {{- $anti = set $anti $key (append (get $anti $key | default list) $rule) }}
  {{- $affinity = set $affinity "podAntiAffinity" $anti }}
{{- end }}
{{- toJson $affinity }}
{{- end -}}

apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "lockstep.metadata" (list . "") | nindent 2 }}
spec:
  serviceName: {{ include "lockstep.name" . }}-nodes
  replicas: {{ .Values.stopped | ternary 0 .Values.replicas }}
  # Start all pods together, because none becomes ready until a majority is running.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "lockstep.nodeSelector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "lockstep.nodeSelector" . | nindent 8 }}
        {{- with merge dict (.Values.podLabels | default dict) (.Values.commonLabels | default dict) }}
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
      affinity: {{ include "lockstep.affinity" . }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.zoneSpread }}
          labelSelector:
            matchLabels:
              {{- include "lockstep.nodeSelector" . | nindent 14 }}
      {{- with .Values.extraInitContainers }}
      initContainers:
        {{- toYaml . | nindent 8 }}
      {{- end }}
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
          # Liveness must not depend on quorum, because restarting a node that is waiting for its peers does not help.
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
          # Rolling updates ignore the disruption budget, so this hook delays shutdown until it will not break quorum.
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
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - {{ include "lockstep.nodeVolume" . | indent 10 | trim }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  # Backups use a separate volume, so that they survive the loss of the data volume.
  volumeClaimTemplates:
    {{- range $name, $storage := .Values.storage }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: {{ $name }}}
      spec:
        {{- include "lockstep.claim" $storage | nindent 8 }}
    {{- end }}
