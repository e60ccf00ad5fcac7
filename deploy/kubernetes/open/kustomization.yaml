# A cluster that serves any client in its namespace. See docs/kubernetes.md.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - statefulset.yaml
  - services.yaml
  - disruptionbudget.yaml
  - networkpolicy.yaml
