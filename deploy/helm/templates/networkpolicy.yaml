{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "keyval.name" . }}
  {{- include "keyval.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "keyval.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {}
        {{- with .Values.networkPolicy.extraClients }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        - port: http
    - from:
        - podSelector:
            matchLabels: {{- include "keyval.selector" . | nindent 14 }}
      ports:
        - port: raft
    {{- if .Values.podMonitor.enabled }}
    - from: {{- toYaml .Values.networkPolicy.scrapers | nindent 8 }}
      ports:
        - port: metrics
    {{- end }}
{{- end }}
