{{- /* The checks that the schema cannot express, or cannot explain. */}}
{{- $name := include "keyval.name" . }}

{{- /* A CronJob's name has at most 52 characters. */}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,36}$" $name) }}
{{- fail (printf "the name %s must begin with a letter, and have at most 37 letters, digits and dashes: choose another release name" $name) }}
{{- end }}

{{- $token := .Values.joinToken }}
{{- $secret := .Values.existingSecret }}
{{- if not .Values.secure }}
{{- if or $token $secret }}
{{- fail "secure=false conflicts with joinToken and existingSecret: remove it, or them" }}
{{- end }}
{{- else if and $token $secret }}
{{- fail "joinToken conflicts with existingSecret: set only one of them" }}
{{- else if $token }}
{{- if not (regexMatch "^[A-Za-z2-7]{52}\\.[!-~]+$" (trim $token)) }}
{{- fail "joinToken is not a token: run keyval token new > join.token, and pass --set-file joinToken=join.token" }}
{{- end }}
{{- else if not $secret }}
{{- if .Release.IsUpgrade }}
{{- fail "the cluster's secret is missing: pass joinToken or existingSecret as at the installation, or add --reset-then-reuse-values" }}
{{- end }}
{{- fail (printf `the cluster's secret is missing. For a new cluster, create it:

  keyval token new > join.token
  kubectl -n %s create secret generic %s-join --from-file=token=join.token

Then add --set existingSecret=%[2]s-join. Or omit the second command, and add --set-file joinToken=join.token` .Release.Namespace $name) }}
{{- end }}

{{- with (.Values.resources.limits).memory }}
{{- $limit := include "keyval.bytes" . | int64 }}
{{- $needed := include "keyval.bytes" $.Values.quota | mul 5 | add (include "keyval.bytes" "512Mi") }}
{{- if lt $limit $needed }}
{{- fail (printf "resources.limits.memory is %s, but a quota of %s needs %.0fMi (five times as much, plus 512Mi): raise the limit, or lower the quota" . $.Values.quota (divf $needed 0x100000 | ceil)) }}
{{- end }}
{{- with ($.Values.resources.requests).memory }}
{{- if lt $limit (include "keyval.bytes" . | int64) }}
{{- fail (printf "resources.requests.memory is %s, which exceeds resources.limits.memory: set both" .) }}
{{- end }}
{{- end }}
{{- end }}

{{- $values := dict "KEYVAL_LOG_STORE" "logStore" "KEYVAL_INMEM" "logStore" "KEYVAL_INITIAL_QUOTA" "quota" "KEYVAL_CERT_HOSTS" "certHosts" "KEYVAL_SECURE" "secure" "KEYVAL_JOIN_TOKEN" "joinToken" }}
{{- range $variable, $value := $values }}
{{- if hasKey $.Values.env $variable }}
{{- fail (printf "env cannot set %s: use the value %s" $variable $value) }}
{{- end }}
{{- end }}
{{- range include "keyval.nodeEnv" . | fromYamlArray }}
{{- if hasKey $.Values.env .name }}
{{- fail (printf "env cannot set %s, because the chart sets it: remove it" .name) }}
{{- end }}
{{- end }}
