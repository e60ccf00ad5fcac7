apiVersion: apps/v1
kind: Deployment
metadata:
  name: keyval-archive
spec:
  replicas: 1
  # The new archiver continues where the old one has stopped.
  strategy:
    type: Recreate
  selector:
    matchLabels:
      app.kubernetes.io/name: keyval-archive
  template:
    metadata:
      labels:
        app.kubernetes.io/name: keyval-archive
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: archiver
          image: keyval
          imagePullPolicy: IfNotPresent
          args: [archive, run, -recipient, $(RECIPIENT), $(ARCHIVE)]
          envFrom:
            - secretRef:
                name: keyval-archive
          env:
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # Each node, because their logs begin at different entries.
            - name: KEYVAL_ENDPOINTS
              value: keyval-0.keyval-peers.$(POD_NAMESPACE).svc:11000,keyval-1.keyval-peers.$(POD_NAMESPACE).svc:11000,keyval-2.keyval-peers.$(POD_NAMESPACE).svc:11000
          resources:
            requests:
              cpu: 50m
              memory: 128Mi
            limits:
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: tmp
              mountPath: /tmp
      volumes:
        # A base passes through it.
        - name: tmp
          emptyDir: {}
