{{- define "conclave.podChecksum" -}}
{{ printf "%s %s" (include "conclave.updateStrategy" .) (include "conclave.member" .) | sha256sum }}
{{- end }}

{{/* The annotations that the StatefulSet and the ConfigMap keep for conclave.running. */}}
{{- define "conclave.runningAnnotations" -}}
checksum/pod: {{ include "conclave.podChecksum" . }} # tells the next upgrade whether it restarts pods
{{- with include "conclave.auth" . }}
conclave/auth: {{ . }} # and that the cluster has passwords
{{- end }}
{{- end }}

{{/*
The running StatefulSet as JSON, for the checks of an upgrade. If it was deleted without its pods, as
for larger volumes, the ConfigMap provides its annotations and replicas.
*/}}
{{- define "conclave.running" -}}
{{- $name := include "conclave.fullname" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $config := lookup "v1" "ConfigMap" .Release.Namespace $name -}}
{{- if and (not $set) (dig "metadata" "annotations" "checksum/pod" "" $config) -}}
  {{- $replicas := dig "data" "cluster-size" "0" $config | int -}}
  {{- range until $replicas -}}
    {{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) -}}
    {{- if and $pod (not (dig "metadata" "deletionTimestamp" "" $pod)) -}}
      {{- $set = dict "metadata" $config.metadata "spec" (dict "replicas" $replicas) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- toJson $set -}}
{{- end }}
