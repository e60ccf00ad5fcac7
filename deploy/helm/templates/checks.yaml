{{- /* The checks that the schema cannot express, or cannot explain. */}}
{{- $name := include "keyval.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $set := lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- $running := $set.spec | default dict }}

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
{{- if and .Release.IsUpgrade $running (not (toJson $running | contains "KEYVAL_JOIN_TOKEN_FILE")) }}
{{- fail (printf "this release has no secret: keep secure=false, or follow %s/blob/main/docs/kubernetes.md#secure-an-open-cluster and set existingSecret" .Chart.Home) }}
{{- else if .Release.IsUpgrade }}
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

{{- $disk := include "keyval.bytes" .Values.quota | mul 4 | add (include "keyval.bytes" "1Gi") }}
{{- if and .Release.IsInstall (lt (include "keyval.bytes" .Values.storage.size | int64) $disk) }}
{{- fail (printf "storage.size is %s, but a quota of %s needs %.0fGi (four times as much, plus 1Gi): raise the size, or lower the quota" .Values.storage.size .Values.quota (divf $disk 0x40000000 | ceil)) }}
{{- end }}

{{- $env := .Values.env | default dict }}
{{- $values := dict "KEYVAL_LOG_STORE" "logStore" "KEYVAL_INMEM" "logStore" "KEYVAL_INITIAL_QUOTA" "quota" "KEYVAL_CERT_HOSTS" "certHosts" "KEYVAL_SECURE" "secure" "KEYVAL_JOIN_TOKEN" "joinToken" }}
{{- range $variable, $value := $values }}
{{- if hasKey $env $variable }}
{{- fail (printf "env cannot set %s: use the value %s" $variable $value) }}
{{- end }}
{{- end }}
{{- range include "keyval.nodeEnv" . | fromYamlArray }}
{{- if hasKey $env .name }}
{{- fail (printf "env cannot set %s, because the chart sets it: remove it" .name) }}
{{- end }}
{{- end }}

{{- range list "POD_NAMESPACE" "KEYVAL_ENDPOINTS" }}
{{- if hasKey ($.Values.archive.env | default dict) . }}
{{- fail (printf "archive.env cannot set %s, because the chart sets it: remove it" .) }}
{{- end }}
{{- end }}

{{- $nodes := dict "values" .Values "volumes" (list "data" "join" "tmp") "paths" (list "/var/lib/keyval" "/etc/keyval/join" "/tmp") }}
{{- $archive := dict "values" .Values.archive "volumes" (list "key" "tmp") "paths" (list "/etc/keyval/archive" "/tmp") }}
{{- range $prefix, $pod := dict "" $nodes "archive." $archive }}
{{- range $label, $_ := include "keyval.selector" $ | fromYaml }}
{{- if hasKey ($pod.values.podLabels | default dict) $label }}
{{- fail (printf "%spodLabels cannot set %s, by which the chart selects its pods: remove it" $prefix $label) }}
{{- end }}
{{- end }}
{{- $volumes := $pod.volumes }}
{{- range $pod.values.extraVolumes }}
{{- if has .name $volumes }}
{{- fail (printf "%sextraVolumes: the pod already has a volume named %s: choose another name" $prefix .name) }}
{{- end }}
{{- $volumes = append $volumes .name }}
{{- end }}
{{- range $pod.values.extraVolumeMounts }}
{{- if or (has .name $pod.volumes) (not (has .name $volumes)) }}
{{- fail (printf "%sextraVolumeMounts: %s is not in %[1]sextraVolumes: add it there" $prefix .name) }}
{{- end }}
{{- /* A mount over the node's directory would hide its data. */}}
{{- if or (has (clean .mountPath) $pod.paths) (and (not $prefix) (hasPrefix "/var/lib/keyval/node/" (print (clean .mountPath) "/"))) }}
{{- fail (printf "%sextraVolumeMounts: the chart uses %s: choose another mountPath" $prefix .mountPath) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* The remaining checks ask Kubernetes, so helm template passes them. */}}
{{- $replicas := int .Values.replicas }}

{{- /* With --take-ownership, Helm would change the services, and then fail on the immutable selector. */}}
{{- if and $running (not (dig "selector" "matchLabels" "app.kubernetes.io/instance" "" $running)) }}
{{- fail (printf "the StatefulSet %s is not from this chart: choose another release name, or see %s/blob/main/docs/helm.md#move-from-the-manifests" $name .Chart.Home) }}
{{- end }}

{{- if $token }}
{{- with ((lookup "v1" "Secret" $namespace (print $name "-join")).data).token }}
{{- if ne (b64dec . | trim) (trim $token) }}
{{- fail (printf "joinToken differs from the secret %s-join, which belongs to the cluster's data: set existingSecret=%[1]s-join instead, or first delete that secret if you mean to replace it" $name) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* A removed member exits, so a ready pod is still a member. */}}
{{- range untilStep $replicas (int $running.replicas) 1 }}
{{- $pod := printf "%s-%d" $name . }}
{{- range ((lookup "v1" "Pod" $namespace $pod).status).conditions }}
{{- if and (eq .type "Ready") (eq .status "True") }}
{{- fail (printf "replicas=%d would stop %s, which is still a member: set replicas=%d, or run keyval members remove %[2]s and wait until its pod is not ready" $replicas $pod (int $running.replicas)) }}
{{- end }}
{{- end }}
{{- end }}

{{- /*
Kubernetes replaces the pods from the last to the first, and waits only for those that it has reached.
So a rollout is safe unless a ready pod comes after one that is down.
*/}}
{{- if and $running (ne (.Values.updateStrategy | default "") "OnDelete") }}
{{- $template := include "keyval.nodeTemplate" . }}
{{- $changes := ne (sha256sum $template) (dig "metadata" "annotations" "checksum/pod-template" "" $set) }}
{{- $revertsImage := ne (first (fromYaml $template).spec.containers).image (first $running.template.spec.containers).image }}
{{- $resumes := or (eq $running.updateStrategy.type "OnDelete") (dig "updateStrategy" "rollingUpdate" "partition" 0 $running) }}
{{- if or $changes $revertsImage $resumes }}
{{- $down := "" }}
{{- range min $replicas $running.replicas | int | until }}
{{- $podName := printf "%s-%d" $name . }}
{{- $pod := lookup "v1" "Pod" $namespace $podName }}
{{- $ready := false }}
{{- range ($pod.status).conditions }}
{{- if and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp) }}
{{- $ready = true }}
{{- end }}
{{- end }}
{{- if not $ready }}
{{- $down = $podName }}
{{- else if $down }}
{{- fail (printf "this upgrade would stop %s while %s is not ready, which can cost the quorum: wait for that pod, or if it needs the new values, see %s/blob/main/docs/helm.md#upgrade-while-a-pod-is-down" $podName $down $.Chart.Home) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* A single node does not ask any other before it creates a cluster. */}}
{{- if and (eq $replicas 1) (not (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-0" $name))) }}
{{- range untilStep 1 9 1 }}
{{- with lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-%d" $name .) }}
{{- fail (printf "replicas=1 would create an empty cluster beside the data in the claim %s: set the earlier number of replicas, or choose another release name" .metadata.name) }}
{{- end }}
{{- end }}
{{- end }}
