{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "keyval.name" . }}
  {{- mergeOverwrite (include "keyval.metadata" . | fromYaml) (pick .Values.podMonitor "labels") | toYaml | nindent 2 }}
spec:
  # The alerts recognize a node that has never answered by the name of its job.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "keyval.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "keyval.name" . }}
  {{- mergeOverwrite (include "keyval.metadata" . | fromYaml) (pick .Values.prometheusRule "labels") | toYaml | nindent 2 }}
spec: {{- .Files.Get "keyval.rules.yml" | nindent 2 }}
{{- end }}
