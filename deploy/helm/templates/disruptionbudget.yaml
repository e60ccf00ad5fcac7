apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "keyval.name" . }}
  {{- include "keyval.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "keyval.selector" . | nindent 6 }}
