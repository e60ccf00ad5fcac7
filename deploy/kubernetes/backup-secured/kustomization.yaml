# Nightly backups of a secured cluster, with the token in the secret keyval-backup.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../backup
patches:
  - target:
      kind: CronJob
    path: login.yaml
