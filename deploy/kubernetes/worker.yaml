# Workers that run the CronJobs of all namespaces. README.md says what to change before you apply this file.
apiVersion: v1
kind: Namespace
metadata: {name: campanile}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: campanile-worker, namespace: campanile}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: campanile-worker}
rules:
  - {apiGroups: [batch], resources: [cronjobs], verbs: [get]}
  - {apiGroups: [batch], resources: [jobs], verbs: [get, list, create, patch, delete]}
  - {apiGroups: [""], resources: [pods, pods/log], verbs: [get, list]}
  - {apiGroups: [""], resources: [events], verbs: [list]}
---
# For the CronJobs of one namespace only, replace this by a RoleBinding in that namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: campanile-worker}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: campanile-worker}
subjects:
  - {kind: ServiceAccount, name: campanile-worker, namespace: campanile}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: campanile-worker, namespace: campanile}
spec:
  replicas: 2
  selector:
    matchLabels: {app.kubernetes.io/name: campanile-worker}
  template:
    metadata:
      labels: {app.kubernetes.io/name: campanile-worker}
    spec:
      serviceAccountName: campanile-worker
      # After SIGTERM, a worker waits for its Jobs.
      terminationGracePeriodSeconds: 3600
      containers:
        - name: worker
          image: registry.example/campanile-worker:0.6.0
          # Each pod has another name, so one that is gone is not reported as away. A run that is stopped needs the
          # grace period to delete its Job and print the last logs.
          args: [--queue, kubernetes, --concurrency, "20", --ephemeral, --grace, 45s]
          env:
            # With the name of each node, the worker can leave one whose machine has died.
            - name: CAMPANILE_ENDPOINT
              value: "https://campanile-0.campanile-nodes.campanile.svc:7700,\
                https://campanile-1.campanile-nodes.campanile.svc:7700,\
                https://campanile-2.campanile-nodes.campanile.svc:7700"
            - {name: CAMPANILE_TOKEN_FILE, value: /etc/campanile/worker.token}
            - {name: CAMPANILE_CA_FILE, value: /etc/campanile/ca.pem}
            # kubectl keeps a cache there, and the worker its spool.
            - {name: HOME, value: /tmp}
          # Each running Job needs about 50 MiB, for kubectl.
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 1536Mi}
          securityContext:
            runAsNonRoot: true
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: files, mountPath: /etc/campanile, readOnly: true}
            - {name: cache, mountPath: /tmp}
      volumes:
        - {name: files, secret: {secretName: campanile-worker}}
        - {name: cache, emptyDir: {}}
