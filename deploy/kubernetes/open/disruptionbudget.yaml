# Draining machines evicts one node at a time, and waits until it is back.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: keyval
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: keyval
