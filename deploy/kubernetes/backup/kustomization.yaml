# Nightly backups of an open cluster. The newest 14 are kept, and all those of other clusters.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - claim.yaml
  - cronjob.yaml
