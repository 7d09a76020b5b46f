{{/*
The members' spread constraints and affinity. A required spread is an anti-affinity, because even a hard
constraint lets members share a node once every node has one.
*/}}
{{- define "conclave.placement" -}}
{{- $members := dict "matchLabels" (include "conclave.selector" . | fromYaml) -}}

{{- $constraints := .Values.topologySpreadConstraints | default list | deepCopy -}}
{{- if not $constraints -}}
  {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" -}}
    {{- $constraints = append $constraints (dict "topologyKey" . "maxSkew" 1 "whenUnsatisfiable" "ScheduleAnyway") -}}
  {{- end -}}
{{- end -}}
{{- range $constraints -}}
  {{- if not (hasKey . "labelSelector") }}{{ $_ := set . "labelSelector" $members }}{{ end -}}
{{- end -}}

{{- $affinity := .Values.affinity | default dict | deepCopy -}}
{{- if eq (.Values.spread | default "preferred") "required" -}}
  {{- $anti := $affinity.podAntiAffinity | default dict -}}
  {{- $required := "requiredDuringSchedulingIgnoredDuringExecution" -}}
  {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $members -}}
  {{- $_ := set $anti $required (append (get $anti $required | default list) $term) -}}
  {{- $_ = set $affinity "podAntiAffinity" $anti -}}
{{- end -}}

topologySpreadConstraints: {{- include "conclave.yaml" (list $constraints false) | nindent 2 }}
{{- with $affinity }}
affinity: {{- include "conclave.yaml" (list . false) | nindent 2 }}
{{- end }}
{{- end }}
