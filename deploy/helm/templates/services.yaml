apiVersion: v1
kind: Service
metadata:
  name: {{ include "keyval.name" . }}
  {{- include "keyval.metadata" . | nindent 2 }}
spec:
  selector: {{- include "keyval.selector" . | nindent 4 }}
  ports:
    - name: http
      port: 11000
      targetPort: http
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "keyval.name" . }}-peers
  {{- include "keyval.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "keyval.selector" . | nindent 4 }}
  ports:
    - name: http
      port: 11000
      targetPort: http
    - name: raft
      port: 12000
      targetPort: raft
