{{/*
Not empty if the members run with --autopilot. With "auto", an existing release keeps what its
ConfigMap records. A new cluster gets autopilot if its image tag is a version. helm template cannot
tell the two apart, because every lookup is empty, so it leaves autopilot off.
*/}}
{{- define "conclave.autopilot" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
{{- $fits := le (int .Values.replicas) 9 -}}
{{- $on := .Values.autopilot -}}
{{- if not (kindIs "bool" $on) -}}
  {{- with lookup "v1" "ConfigMap" .Release.Namespace (include "conclave.fullname" .) -}}
    {{- $on = dig "metadata" "annotations" "conclave/autopilot" "" . -}}
  {{- else -}}
    {{- $new := not (lookup "apps/v1" "StatefulSet" .Release.Namespace (include "conclave.fullname" .)) -}}
    {{- $on = and $new $fits (regexMatch `^v?\d+\.\d+` $tag) (include "conclave.connected" .) -}}
  {{- end -}}
{{- end -}}
{{- if not $on -}}
{{- else if not $fits -}}
  {{- fail "replicas: autopilot supports up to 9 members: use fewer, or set autopilot=false" -}}
{{- else -}}
  true
{{- end -}}
{{- end }}
