{{/* The variables that the chart sets for a node. */}}
{{- define "keyval.nodeEnv" -}}
{{- $name := include "keyval.name" . }}
{{- $pod := printf "$(POD_NAME).%s-peers" $name }}
{{- $domain := print ".$(POD_NAMESPACE).svc." .Values.clusterDomain }}
{{- $service := list $name (print $name ".$(POD_NAMESPACE)") (print $name ".$(POD_NAMESPACE).svc") (print $name $domain) }}
{{- $own := list $pod (print $pod ".$(POD_NAMESPACE)") (print $pod $domain) }}
{{- if .Values.podMonitor.enabled }}
- name: KEYVAL_METRICS_ADDR
  value: 0.0.0.0:11001
{{- end }}
{{- if .Values.secure }}
- name: KEYVAL_JOIN_TOKEN_FILE
  value: /etc/keyval/join/token
{{- end }}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: POD_NAMESPACE
  valueFrom:
    fieldRef:
      fieldPath: metadata.namespace
- name: KEYVAL_ID
  value: $(POD_NAME)
- name: KEYVAL_HADDR
  value: 0.0.0.0:11000
- name: KEYVAL_RADDR
  value: 0.0.0.0:12000
- name: KEYVAL_HADDR_ADV
  value: {{ $pod }}.$(POD_NAMESPACE).svc:11000
- name: KEYVAL_RADDR_ADV
  value: {{ $pod }}.$(POD_NAMESPACE).svc:12000
- name: KEYVAL_BOOTSTRAP_EXPECT
  value: {{ include "keyval.founders" . | quote }}
- name: KEYVAL_JOIN
  valueFrom:
    configMapKeyRef:
      name: {{ $name }}-peers
      key: addresses
- name: KEYVAL_INITIAL_QUOTA
  value: {{ .Values.quota }}
- name: KEYVAL_CERT_HOSTS
  value: {{ concat $service $own (.Values.certHosts | default list) | join "," | quote }}
- name: KEYVAL_DIR
  value: /var/lib/keyval/node
- name: HOME
  value: /var/lib/keyval
{{- with .Values.logStore }}
- name: KEYVAL_LOG_STORE
  value: {{ . }}
{{- end }}
{{- end }}

{{/* The environment of the archiver and the verification. */}}
{{- define "keyval.archiveEnv" -}}
envFrom:
  - secretRef:
      name: {{ quote .Values.archive.existingSecret }}
env:
  - name: POD_NAMESPACE
    valueFrom:
      fieldRef:
        fieldPath: metadata.namespace
  - name: KEYVAL_ENDPOINTS
    value: {{ include "keyval.addresses" (list . (include "keyval.founders" .) "$(POD_NAMESPACE)") }}
  {{- with include "keyval.extraEnv" .Values.archive.env | trim }}
  {{- nindent 2 . }}
  {{- end }}
{{- end }}

{{/* The variables in a value such as env. */}}
{{- define "keyval.extraEnv" -}}
{{- range $variable, $value := . }}
{{- if kindIs "map" $value }}
- name: {{ quote $variable }}
  valueFrom: {{- toYaml $value.valueFrom | nindent 4 }}
{{- else if not (kindIs "invalid" $value) }}
- name: {{ quote $variable }}
  {{- /* Without toJson, a large number would get an exponent. */}}
  value: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
{{- end }}
{{- end }}
{{- end }}
