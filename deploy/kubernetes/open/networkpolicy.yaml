# An open cluster serves any client that reaches it, so allow only this namespace. Only nodes
# may use the Raft port. Networks without policy support ignore this.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: keyval
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: keyval
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {}
      ports:
        - port: http
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: keyval
      ports:
        - port: raft
