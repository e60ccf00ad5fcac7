# Keeps the nodes apart while machines are drained. It needs a usable machine for each node.
# List it under components.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: statefulset.yaml
