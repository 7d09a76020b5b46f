{{/* The values of the flags for a restore, by their names. All have their defaults unless restore.from is set. */}}
{{- define "conclave.restoreFlags" -}}
{{- $restore := dict -}}
{{- with .Values.restore }}{{ if .from }}{{ $restore = . }}{{ end }}{{ end -}}
{{- range list "from" "to" "incarnation" "cas" -}}
restore-{{ . }}: {{ get $restore . | default "" | quote }}
{{ end -}}
restore-copy: {{ $restore.copy | default false | quote }}
restore-key-file: "{{ if $restore.keySecret }}/etc/conclave-restore/backup.key{{ end }}"
{{- end }}

{{/*
A member's args and env for a restore. A rolling update replaces only one pod of a cluster that cannot start, so the
values come from the ConfigMap, which the other pods read again when their containers restart. The exceptions are
values that Kubernetes must expand, and flags that the user also sets.
*/}}
{{- define "conclave.restoreSettings" -}}
{{- $args := list -}}
{{- $env := list -}}
{{- $flags := include "conclave.restoreFlags" . -}}
{{- if (.Values.restore | default dict).from -}}
  {{- range $flag, $value := fromYaml $flags -}}
    {{- if not (or (contains "$(" $value) (include "conclave.setsFlag" (list $ $flag))) -}}
      {{- $variable := print "CHART_" (upper $flag | replace "-" "_") -}}
      {{- $key := dict "name" (include "conclave.fullname" $) "key" $flag -}}
      {{- $env = append $env (dict "name" $variable "valueFrom" (dict "configMapKeyRef" $key)) -}}
      {{- $args = append $args (printf "--%s=$(%s)" $flag $variable) -}}
    {{- else if not (has $value (list "" "false")) -}}
      {{- $args = append $args (printf "--%s=%s" $flag $value) -}}
    {{- end -}}
  {{- end -}}
  {{- /* A change must also reach a member that does not exit. */ -}}
  {{- $env = append $env (dict "name" "CHART_RESTORE_CHECKSUM" "value" (sha256sum $flags)) -}}
{{- end -}}
{{- dict "args" $args "env" $env | toJson -}}
{{- end }}
