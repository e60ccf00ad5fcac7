# The same cluster with its own certificates, TLS and authentication. It waits until
# the secret keyval-join exists; docs/kubernetes.md shows how to create it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../open
patches:
  - path: statefulset.yaml
