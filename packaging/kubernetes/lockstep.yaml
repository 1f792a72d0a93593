# A cluster of three nodes. docs/install.md says how to create its secrets and how to use it.
#
#   kubectl apply -f packaging/kubernetes/lockstep.yaml
#
# The names of the pods are the IDs of the nodes, and their DNS names are the addresses. Both stay when
# a pod moves to another machine, and so does its volume.
apiVersion: v1
kind: Namespace
metadata:
  name: lockstep
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: lockstep
  namespace: lockstep
data:
  # The arguments of the pod add `node` and `advertise`. A change applies after `kubectl rollout restart`.
  node.yaml: |
    cluster: orders
    listen: ":7411"
    data: /var/lib/lockstep
    # On a volume of its own, so that losing one volume does not lose both data and backups.
    backup:
      directory: /var/backups/lockstep
    # Prometheus shows the certificate of this client.
    admin:
      listen: ":7421"
      principals: [prometheus]
    members:
      lockstep-0: lockstep-0.lockstep.lockstep.svc:7411
      lockstep-1: lockstep-1.lockstep.lockstep.svc:7411
      lockstep-2: lockstep-2.lockstep.lockstep.svc:7411
    tls:
      ca: ca.pem
      certificate: /keys/node.pem
      key: /keys/node-key.pem
    log:
      format: json
---
apiVersion: v1
kind: Service
metadata:
  name: lockstep
  namespace: lockstep
spec:
  # No virtual address: each pod has a DNS name, and the name of the service has the addresses of all.
  clusterIP: None
  # The nodes have to find each other before they can serve.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: lockstep
  ports:
    - name: lockstep
      port: 7411
      protocol: UDP
    - name: lockstep-tcp
      port: 7411
      protocol: TCP
    - name: admin
      port: 7421
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: lockstep
  namespace: lockstep
spec:
  # Two of three nodes are a quorum.
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: lockstep
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: lockstep
  namespace: lockstep
spec:
  serviceName: lockstep
  # Additional replicas do not join by themselves: see `lockstep members add`.
  replicas: 3
  # A new cluster forms when all of its nodes run.
  podManagementPolicy: Parallel
  # A restarted node is ready when it has caught up. If it fails soon afterwards, the next one goes on.
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: lockstep
  template:
    metadata:
      labels:
        app.kubernetes.io/name: lockstep
    spec:
      automountServiceAccountToken: false
      # Longer than stop.timeout, in which a node hands over its leadership.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 7411
        runAsGroup: 7411
        fsGroup: 7411
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # One machine must not take two nodes with it.
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: lockstep
      containers:
        - name: lockstep
          # The image that `make image` built, in your registry. Name a version: with "latest", a pod that moves would upgrade
          # its node, and perhaps all at once.
          image: registry.example.org/lockstep:v1.0.0
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
          args:
            - serve
            - --config=/etc/lockstep/node.yaml
            - --node=$(POD_NAME)
            - --advertise=$(POD_NAME).lockstep.lockstep.svc:7411
          ports:
            - name: lockstep
              containerPort: 7411
              protocol: UDP
            - name: lockstep-tcp
              containerPort: 7411
              protocol: TCP
            - name: admin
              containerPort: 7421
          # Reading a large snapshot takes a while.
          startupProbe:
            exec:
              command: [/usr/bin/lockstepd, health, --config=/etc/lockstep/node.yaml]
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 60
          livenessProbe:
            exec:
              command: [/usr/bin/lockstepd, health, --config=/etc/lockstep/node.yaml]
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            exec:
              command: [/usr/bin/lockstepd, health, --config=/etc/lockstep/node.yaml, --ready]
            periodSeconds: 5
            timeoutSeconds: 5
          # No limit for the CPU: a leader that is held up looks like a dead one.
          resources:
            requests:
              cpu: 500m
              memory: 512Mi
            # A node needs this much if its clients exhaust all limits.
            limits:
              memory: 16Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: config
              mountPath: /etc/lockstep
              readOnly: true
            - name: data
              mountPath: /var/lib/lockstep
            - name: backups
              mountPath: /var/backups/lockstep
            # The pods have one template, but each container sees only the key of its own node.
            - name: keys
              mountPath: /keys/node.pem
              subPathExpr: $(POD_NAME).pem
              readOnly: true
            - name: keys
              mountPath: /keys/node-key.pem
              subPathExpr: $(POD_NAME)-key.pem
              readOnly: true
      volumes:
        - name: config
          projected:
            sources:
              - configMap:
                  name: lockstep
              - secret:
                  name: lockstep-nodes
                  items:
                    - key: ca.pem
                      path: ca.pem
        - name: keys
          secret:
            secretName: lockstep-nodes
            # With fsGroup, the node reads its key as a member of the group.
            defaultMode: 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
    - metadata:
        name: backups
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
