# Restores the newest backup of lockstep-0 to a new volume. docs/install.md says what to do before and after.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-lockstep-0 # the node finds the volume by this name
  namespace: lockstep
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 10Gi
---
apiVersion: v1
kind: Pod
metadata:
  name: restore
  namespace: lockstep
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 7411
    runAsGroup: 7411
    fsGroup: 7411
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: restore
      image: registry.example.org/lockstep:v1.0.0 # the same image as the nodes
      # To recover from the disk of lockstep-0, the command is [/usr/bin/lockstepd, recover]. Write --config instead of
      # --node-config, and --accept-loss instead of --members=backup.
      command: [/usr/bin/lockstep, backup, restore, /var/backups/lockstep]
      args:
        - --node-config=/etc/lockstep/node.yaml
        - --node=lockstep-0
        - --members=backup
        - --advertise=lockstep-0.lockstep.lockstep.svc:7411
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
          readOnly: true
        - name: keys
          mountPath: /keys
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
        defaultMode: 0440
        items:
          - key: lockstep-0.pem
            path: node.pem
          - key: lockstep-0-key.pem
            path: node-key.pem
    - name: data
      persistentVolumeClaim:
        claimName: data-lockstep-0
    - name: backups
      persistentVolumeClaim:
        claimName: backups-lockstep-0
