apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {app.kubernetes.io/name: {{ .Release.Name }}}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ .Release.Name }}-nodes
  # A new cluster starts only when its nodes have found each other.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: {{ .Release.Name }}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: {{ .Release.Name }}}
      annotations:
        # A node reads its configuration once, so a change must restart the pods.
        checksum/config: {{ include (print $.Template.BasePath "/configmap.yaml") . | sha256sum }}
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
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: {{ .Release.Name }}}
          {{- end }}
          # Prefer different machines, in different zones.
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: {{ .Release.Name }}}
            - weight: 50
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: {{ .Release.Name }}}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: campanile
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          {{- with .Values.image.pullPolicy }}
          imagePullPolicy: {{ . }}
          {{- end }}
          env:
            - name: NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: CAMPANILE_API__ADVERTISE, value: "https://$(NAME).{{ .Release.Name }}-nodes.$(NAMESPACE).svc:7700"}
            - {name: CAMPANILE_PEER__ADVERTISE, value: "$(NAME).{{ .Release.Name }}-nodes.$(NAMESPACE).svc:7701"}
            - name: CAMPANILE_CLUSTER__PEERS
              value: "
                {{- range $number := until (int .Values.replicas) }}
                {{- if $number }},{{ end }}
                {{- $.Release.Name }}-{{ $number }}.{{ $.Release.Name }}-nodes.$(NAMESPACE).svc:7701
                {{- end }}"
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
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
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: files, mountPath: /etc/campanile, readOnly: true}
            - {name: data, mountPath: /var/lib/campanile}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        # The same files as those of `campanile init`. A renewed certificate is used without a restart.
        - name: files
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: {{ .Release.Name }}}
              - secret:
                  name: {{ .Values.secretName }}
                  items:
                    - {key: admin.token, path: admin.token}
                    - {key: secrets.key, path: secrets.key}
              - secret:
                  name: {{ .Values.tls.secretName }}
                  items:
                    - {key: tls.crt, path: node.pem}
                    - {key: tls.key, path: node-key.pem}
                    - {key: ca.crt, path: ca.pem}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
