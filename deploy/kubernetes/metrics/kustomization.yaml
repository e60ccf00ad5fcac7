# Serves metrics on a separate port without a login, and adds annotations for Prometheus
# discovery. List it under components.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - path: statefulset.yaml
  - path: networkpolicy.yaml
    target:
      kind: NetworkPolicy
      name: keyval
