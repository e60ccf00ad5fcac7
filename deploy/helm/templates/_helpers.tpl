{{/* The name of the StatefulSet and the service, and the prefix of all other names. */}}
{{- define "keyval.name" -}}
{{ .Release.Name }}{{ if not (contains .Chart.Name .Release.Name) }}-{{ .Chart.Name }}{{ end }}
{{- end }}

{{/*
The label app.kubernetes.io/name. The kustomize folders select by this label alone, so a release beside
them must not share it. The alerts need it to begin with keyval.
*/}}
{{- define "keyval.app" -}}
keyval{{ if ne .Release.Name "keyval" }}-{{ .Release.Name }}{{ end }}{{ if ne .Chart.Name "keyval" }}-{{ .Chart.Name }}{{ end }}
{{- end }}

{{- define "keyval.selector" -}}
app.kubernetes.io/name: {{ include "keyval.app" . }}
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{/* An object's metadata besides its name. */}}
{{- define "keyval.metadata" -}}
namespace: {{ quote .Release.Namespace }}
labels:
  {{- include "keyval.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The number of nodes that bootstrap the cluster. Scaling beyond it restarts no node. */}}
{{- define "keyval.founders" -}}
{{ min 3 .Values.replicas }}
{{- end }}

{{/* The addresses of the first nodes. It takes a list of the context, their number and their namespace. */}}
{{- define "keyval.addresses" -}}
{{- $name := include "keyval.name" (first .) -}}
{{- range index . 1 | int | until -}}
{{ if . }},{{ end }}{{ $name }}-{{ . }}.{{ $name }}-peers.{{ last $ }}.svc:11000
{{- end }}
{{- end }}

{{- define "keyval.archiveSelector" -}}
app.kubernetes.io/name: {{ include "keyval.app" . }}-archive
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{/* A pod's metadata. It takes a list of the values with podLabels and podAnnotations, and the chart's labels. */}}
{{- define "keyval.podMetadata" -}}
labels: {{- merge (fromYaml (last .)) ((first .).podLabels | default dict) | toYaml | nindent 2 }}
{{- with (first .).podAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "keyval.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- if $value }}
{{ $field }}: {{- toYaml $value | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "keyval.container" -}}
image: "{{ .Values.image.repository }}{{ with .Values.image.tag | default .Chart.AppVersion }}:{{ . }}{{ end }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* The bytes in a size such as 1.5Gi, 2G or 256MiB. */}}
{{- define "keyval.bytes" -}}
{{- $units := dict "M" 1e6 "G" 1e9 "T" 1e12 "Mi" 0x100000 "Gi" 0x40000000 "Ti" 0x10000000000 -}}
{{ mulf (regexFind "[0-9.]+" .) (get $units (regexFind "[MGT]i?" .)) | int64 }}
{{- end }}
