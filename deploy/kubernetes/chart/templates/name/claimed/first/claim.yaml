{{- /*
A parent can depend on this chart several times. Each instance records its name in .Release, the only
dictionary that they share. Helm renders the deepest files first, so all names are there before
conclave.checkName reads them.
*/ -}}
{{- $name := include "conclave.fullname" . -}}
{{- $key := printf "conclave/%s" $name -}}
{{- if and (hasKey .Values "enabled") (not .Values.enabled) -}}
  {{- fail (printf "enabled=false has no effect: add \"condition: %s.enabled\" to the dependency in the parent's Chart.yaml" .Chart.Name) -}}
{{- end -}}
{{- with get .Release $key -}}
  {{- fail (printf "the dependencies %s and %s both have the name %s: set nameOverride for the new one" . $.Chart.Name $name) -}}
{{- end -}}
{{- $_ := set .Release $key .Chart.Name -}}
