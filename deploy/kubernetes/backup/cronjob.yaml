apiVersion: batch/v1
kind: CronJob
metadata:
  name: keyval-backup
spec:
  schedule: "0 3 * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        spec:
          restartPolicy: OnFailure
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
          initContainers:
            - name: backup
              image: keyval
              imagePullPolicy: IfNotPresent
              # Each job's pod has a different name.
              args: [backup, /backups/$(POD_NAME).backup]
              env: &env
                - name: POD_NAME
                  valueFrom:
                    fieldRef:
                      fieldPath: metadata.name
                - name: KEYVAL_ENDPOINTS
                  value: keyval:11000
                - name: HOME
                  value: /tmp
              securityContext: &least
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              volumeMounts: &mounts
                - name: backups
                  mountPath: /backups
                - name: tmp
                  mountPath: /tmp
          containers:
            # Runs once the backup is complete, and deletes only backups of the same cluster. To copy the
            # file elsewhere first, add an init container above.
            - name: rotate
              image: keyval
              imagePullPolicy: IfNotPresent
              args: [backup, prune, -keep, "14", -match, keyval-backup-*.backup, /backups/$(POD_NAME).backup]
              env: *env
              securityContext: *least
              volumeMounts: *mounts
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: keyval-backups
            - name: tmp
              emptyDir: {}
