# Continuous backup to a bucket, and its nightly verification. The secret keyval-archive has the variables
# ARCHIVE, RECIPIENT, AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, for a secured cluster, KEYVAL_TOKEN.
# The secret keyval-archive-key has the private key.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - deployment.yaml
  - cronjob.yaml
