apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: campanile
  labels: {app.kubernetes.io/name: campanile}
spec:
  # For another number, also change CAMPANILE_CLUSTER__PEERS. Before you reduce it, remove the nodes with
  # `campanile cluster remove`.
  replicas: 3
  serviceName: campanile-nodes
  # A new cluster starts only when its nodes have found each other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: campanile}
  template:
    metadata:
      labels: {app.kubernetes.io/name: campanile}
    spec:
      # Variables such as CAMPANILE_PORT, which Kubernetes adds for the service, have another meaning here.
      enableServiceLinks: false
      automountServiceAccountToken: false
      # A leader transfers its leadership, and webhook requests in flight are completed.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # Prefer different machines, in different zones.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: campanile}
            - weight: 50
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: campanile}
      containers:
        - name: campanile
          image: campanile
          env:
            - name: NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: CAMPANILE_API__ADVERTISE, value: "https://$(NAME).campanile-nodes.$(NAMESPACE).svc:7700"}
            - {name: CAMPANILE_PEER__ADVERTISE, value: "$(NAME).campanile-nodes.$(NAMESPACE).svc:7701"}
            - name: CAMPANILE_CLUSTER__PEERS
              value: "campanile-0.campanile-nodes.$(NAMESPACE).svc:7701,\
                campanile-1.campanile-nodes.$(NAMESPACE).svc:7701,\
                campanile-2.campanile-nodes.$(NAMESPACE).svc:7701"
          ports:
            - {name: api, containerPort: 7700}
            - {name: peer, containerPort: 7701}
          startupProbe:
            httpGet: {scheme: HTTPS, path: /livez, port: api}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {scheme: HTTPS, path: /livez, port: api}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {scheme: HTTPS, path: "/readyz?for=clients", port: api}
            periodSeconds: 2
            timeoutSeconds: 2
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 2Gi}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: files, mountPath: /etc/campanile, readOnly: true}
            - {name: data, mountPath: /var/lib/campanile}
      volumes:
        # The same files as those of `campanile init`. A renewed certificate is used without a restart.
        - name: files
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: campanile}
              - secret:
                  name: campanile
                  items:
                    - {key: admin.token, path: admin.token}
                    - {key: secrets.key, path: secrets.key}
              - secret:
                  name: campanile-tls
                  items:
                    - {key: tls.crt, path: node.pem}
                    - {key: tls.key, path: node-key.pem}
                    - {key: ca.crt, path: ca.pem}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
