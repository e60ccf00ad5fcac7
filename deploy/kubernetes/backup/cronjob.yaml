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
              env:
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
            # Runs once the backup is complete. To copy it elsewhere too, do so here.
            - name: rotate
              image: busybox:1.37
              command:
                - sh
                - -ec
                - |
                  cd /backups
                  ls -t keyval-backup-*.backup | tail -n +15 | while read -r old; do rm -- "$old"; done
              securityContext: *least
              volumeMounts: *mounts
          volumes:
            - name: backups
              persistentVolumeClaim:
                claimName: keyval-backups
            - name: tmp
              emptyDir: {}
