{{- /* deploy/kubernetes/open/statefulset.yaml explains the settings. A test checks that the two agree. */}}
{{- $name := include "keyval.name" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "keyval.metadata" . | nindent 2 }}
  annotations:
    {{- /* checks.yaml tells by this whether an upgrade replaces the pods. */}}
    checksum/pod-template: {{ include "keyval.nodeTemplate" . | sha256sum | quote }}
spec:
  serviceName: {{ $name }}-peers
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ .Values.updateStrategy | default "RollingUpdate" }}
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels: {{- include "keyval.selector" . | nindent 6 }}
  template: {{- include "keyval.nodeTemplate" . | trim | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}

{{- define "keyval.nodeTemplate" }}
{{- $name := include "keyval.name" . }}
metadata:
  {{- include "keyval.podMetadata" (list .Values (include "keyval.selector" .)) | nindent 2 }}
spec:
  terminationGracePeriodSeconds: 70
  {{- include "keyval.pod" . | nindent 2 }}
  {{- with .Values.affinity }}
  affinity: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  {{- with .Values.topologySpreadConstraints }}
  topologySpreadConstraints:
    {{- range . }}
    - {{ toYaml . | indent 6 | trim }}
      {{- if not .labelSelector }}
      labelSelector:
        matchLabels: {{- include "keyval.selector" $ | nindent 10 }}
      {{- end }}
    {{- end }}
  {{- end }}
  containers:
    - name: keyval
      {{- include "keyval.container" . | nindent 6 }}
      args: [serve]
      env:
        {{- include "keyval.nodeEnv" . | trim | nindent 8 }}
        {{- with include "keyval.extraEnv" .Values.env | trim }}
        {{- nindent 8 . }}
        {{- end }}
      ports:
        {{- if .Values.podMonitor.enabled }}
        - name: metrics
          containerPort: 11001
        {{- end }}
        - name: http
          containerPort: 11000
        - name: raft
          containerPort: 12000
      startupProbe:
        exec:
          command: [keyval, ready, -live]
        periodSeconds: 2
        timeoutSeconds: 6
        failureThreshold: 450
      livenessProbe:
        exec:
          command: [keyval, ready, -live]
        periodSeconds: 20
        timeoutSeconds: 6
        failureThreshold: 6
      readinessProbe:
        exec:
          command: [keyval, ready]
        periodSeconds: 5
        timeoutSeconds: 6
        failureThreshold: 2
      lifecycle:
        preStop:
          sleep:
            seconds: 30
      resources: {{- toYaml .Values.resources | nindent 8 }}
      volumeMounts:
        {{- if .Values.secure }}
        - name: join
          mountPath: /etc/keyval/join
          readOnly: true
        {{- end }}
        - name: data
          mountPath: /var/lib/keyval
        - name: tmp
          mountPath: /tmp
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    {{- if .Values.secure }}
    - name: join
      secret:
        secretName: {{ .Values.existingSecret | default (print $name "-join") | quote }}
        defaultMode: 0440
    {{- end }}
    - name: tmp
      emptyDir: {}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
