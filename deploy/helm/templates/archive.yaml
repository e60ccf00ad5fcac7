{{- $archive := .Values.archive }}
{{- if $archive.enabled }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "keyval.name" . }}-archive
  {{- include "keyval.metadata" . | nindent 2 }}
spec:
  replicas: 1
  strategy:
    type: Recreate
  selector:
    matchLabels: {{- include "keyval.archiveSelector" . | nindent 6 }}
  template:
    metadata:
      {{- include "keyval.podMetadata" (list $archive (include "keyval.archiveSelector" .)) | nindent 6 }}
    spec:
      terminationGracePeriodSeconds: 30
      {{- include "keyval.pod" . | nindent 6 }}
      {{- with $archive.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      containers:
        - name: archiver
          {{- include "keyval.container" . | nindent 10 }}
          args: [archive, run, {{ with $archive.keep }}-keep, {{ . }}, {{ end }}-recipient, $(RECIPIENT), $(ARCHIVE)]
          {{- include "keyval.archiveEnv" . | nindent 10 }}
          resources: {{- toYaml $archive.resources | nindent 12 }}
          volumeMounts:
            - name: tmp
              mountPath: /tmp
            {{- with $archive.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- with $archive.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- if $archive.verify.enabled }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "keyval.name" . }}-archive-verify
  {{- include "keyval.metadata" . | nindent 2 }}
spec:
  schedule: {{ quote $archive.verify.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      activeDeadlineSeconds: 21600
      template:
        {{- if or $archive.podLabels $archive.podAnnotations }}
        metadata:
          {{- include "keyval.podMetadata" (list $archive "{}") | nindent 10 }}
        {{- end }}
        spec:
          restartPolicy: Never
          {{- include "keyval.pod" . | nindent 10 }}
          {{- with $archive.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          containers:
            - name: verify
              {{- include "keyval.container" . | nindent 14 }}
              args: [archive, verify, -identity, /etc/keyval/archive/key, $(ARCHIVE)]
              {{- include "keyval.archiveEnv" . | nindent 14 }}
              {{- with (.Values.resources.limits).memory }}
              resources:
                limits:
                  memory: {{ . }}
              {{- end }}
              volumeMounts:
                - name: key
                  mountPath: /etc/keyval/archive
                  readOnly: true
                {{- with $archive.extraVolumeMounts }}
                {{- toYaml . | nindent 16 }}
                {{- end }}
          volumes:
            - name: key
              secret:
                secretName: {{ quote $archive.verify.existingSecret }}
                defaultMode: 0440
            {{- with $archive.extraVolumes }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
{{- end }}
{{- end }}
