{{- if .Values.joinToken }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "keyval.name" . }}-join
  {{- include "keyval.metadata" . | nindent 2 }}
  annotations:
    # The secret belongs to the data, which outlives the release.
    helm.sh/resource-policy: keep
data:
  token: {{ trim .Values.joinToken | b64enc }}
{{- end }}
