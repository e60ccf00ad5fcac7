apiVersion: batch/v1
kind: CronJob
metadata:
  name: keyval-archive-verify
spec:
  schedule: "0 4 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      activeDeadlineSeconds: 21600
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile:
              type: RuntimeDefault
          containers:
            - name: verify
              image: keyval
              imagePullPolicy: IfNotPresent
              args: [archive, verify, -identity, /etc/keyval/archive/key, $(ARCHIVE)]
              envFrom:
                - secretRef:
                    name: keyval-archive
              env:
                - name: POD_NAMESPACE
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.namespace
                - name: KEYVAL_ENDPOINTS
                  value: keyval-0.keyval-peers.$(POD_NAMESPACE).svc:11000,keyval-1.keyval-peers.$(POD_NAMESPACE).svc:11000,keyval-2.keyval-peers.$(POD_NAMESPACE).svc:11000
              resources:
                # As much as a node, because it holds a copy of the data.
                limits:
                  memory: 2Gi
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              volumeMounts:
                - name: key
                  mountPath: /etc/keyval/archive
                  readOnly: true
          volumes:
            - name: key
              secret:
                secretName: keyval-archive-key
                defaultMode: 0440
