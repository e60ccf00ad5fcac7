{{- /*
A node without data asks all of these before it creates a cluster, because any of them may have the
last copy. They are not in the pod's template, so that scaling restarts no node.
*/}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "keyval.name" . }}-peers
  {{- include "keyval.metadata" . | nindent 2 }}
data:
  addresses: {{ include "keyval.addresses" (list . .Values.replicas .Release.Namespace) }}
