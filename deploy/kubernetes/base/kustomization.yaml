# Three nodes with TLS. ../README.md says how to create the two secrets that they need.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - services.yaml
  - statefulset.yaml
  - disruption-budget.yaml
# Settings that are the same on all nodes. The name of the ConfigMap has a hash of them, so a change restarts the pods.
configMapGenerator:
  - name: campanile
    files: [campanile.toml]
    options:
      labels: {app.kubernetes.io/name: campanile}
images:
  - name: campanile
    newName: registry.example/campanile
    newTag: 0.6.0
