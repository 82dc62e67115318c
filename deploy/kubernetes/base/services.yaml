# For users: https://campanile.NAMESPACE.svc:7700
apiVersion: v1
kind: Service
metadata:
  name: campanile
  labels: {app.kubernetes.io/name: campanile}
spec:
  selector: {app.kubernetes.io/name: campanile}
  ports:
    - {name: api, port: 7700, targetPort: api}
---
# Gives each node a name. The nodes find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: campanile-nodes
  labels: {app.kubernetes.io/name: campanile}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: campanile}
  ports:
    - {name: api, port: 7700, targetPort: api}
    - {name: peer, port: 7701, targetPort: peer}
