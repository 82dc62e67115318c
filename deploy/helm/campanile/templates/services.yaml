# For users: https://{{ .Release.Name }}.{{ .Release.Namespace }}.svc:7700
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {app.kubernetes.io/name: {{ .Release.Name }}}
spec:
  selector: {app.kubernetes.io/name: {{ .Release.Name }}}
  ports:
    - {name: api, port: 7700, targetPort: api}
---
# Gives each node a name. The nodes find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-nodes
  labels: {app.kubernetes.io/name: {{ .Release.Name }}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: {{ .Release.Name }}}
  ports:
    - {name: api, port: 7700, targetPort: api}
    - {name: peer, port: 7701, targetPort: peer}
