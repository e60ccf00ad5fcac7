# For clients: any node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: keyval
spec:
  selector:
    app.kubernetes.io/name: keyval
  ports:
    - name: http
      port: 11000
      targetPort: http
---
# Gives each node its own DNS name. Nodes must find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: keyval-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: keyval
  ports:
    - name: http
      port: 11000
      targetPort: http
    - name: raft
      port: 12000
      targetPort: raft
