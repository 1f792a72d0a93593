# A pod in which operators run commands. It alone has an operator's key. Delete it when nobody needs it.
#
#   kubectl apply -f packaging/kubernetes/operator.yaml
#   kubectl exec --namespace lockstep deployment/operator -- lockstep status
apiVersion: apps/v1
kind: Deployment # which lets `kubectl drain` move the pod
metadata:
  name: operator
  namespace: lockstep
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: operator
  template:
    metadata:
      labels:
        app.kubernetes.io/name: operator
    spec:
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 7411
        runAsGroup: 7411
        fsGroup: 7411
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: operator
          image: registry.example.org/lockstep:v1.0.0 # the same image as the nodes
          # It keeps the pod running, and its log shows who uses which lock.
          command: [/usr/bin/lockstep, watch, /]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: client
              mountPath: /etc/lockstep
              readOnly: true
      volumes:
        - name: client
          secret:
            secretName: lockstep-operator
            defaultMode: 0440
