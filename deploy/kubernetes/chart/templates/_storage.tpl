{{/* The size and className of the claim template, as JSON. Kubernetes rejects a change, so a StatefulSet keeps its own. */}}
{{- define "conclave.storage" -}}
{{- $storage := .Values.storage -}}
{{- range include "conclave.running" . | fromJson | dig "spec" "volumeClaimTemplates" list -}}
  {{- if eq .metadata.name "data" -}}
    {{- $storage = dict "size" .spec.resources.requests.storage "className" .spec.storageClassName -}}
  {{- end -}}
{{- end -}}
{{- toJson $storage -}}
{{- end }}

{{/* A quantity in bytes. The API server rewrites quantities, such as 1.5Gi to 1536Mi. */}}
{{- define "conclave.bytes" -}}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 -}}
{{- $unit := regexFind `[A-Za-z]*$` (toString .) -}}
{{- $bytes := mulf (trimSuffix $unit (toString .) | float64) (get $units $unit | default 0) | int64 -}}
{{- if le $bytes 0 }}{{ fail (printf "storage.size: %v is not a valid size: use a quantity such as 30Gi" .) }}{{ end -}}
{{- $bytes -}}
{{- end }}

{{/* Fails if storage.size seems to lack its unit. A StatefulSet may keep such a size, because some provisioners round it up. */}}
{{- define "conclave.checkSize" -}}
{{- $size := .Values.storage.size -}}
{{- $bytes := include "conclave.bytes" $size -}}
{{- if lt (int64 $bytes) 1048576 -}}
  {{- $exists := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "conclave.fullname" .) -}}
  {{- $kept := include "conclave.bytes" (include "conclave.storage" . | fromJson).size -}}
  {{- if not (and $exists (eq $kept $bytes)) -}}
    {{- fail (printf "storage.size: %v is only %s bytes: use a quantity such as 30Gi" $size $bytes) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* The steps that remain until the claims and the StatefulSet have the values of storage. */}}
{{- define "conclave.storageNotes" -}}
{{- $name := include "conclave.fullname" . -}}
{{- $size := .Values.storage.size -}}
{{- $bytes := include "conclave.bytes" $size | int64 -}}

{{- $smaller := list -}}
{{- range until (int .Values.replicas) -}}
  {{- $claim := printf "data-%s-%d" $name . -}}
  {{- with lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim | dig "spec" "resources" "requests" "storage" "" -}}
    {{- if lt (include "conclave.bytes" . | int64) $bytes }}{{ $smaller = append $smaller $claim }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- with $smaller }}

WARNING: Helm does not resize volumes. To grow those that are smaller than storage.size:

  kubectl -n {{ $.Release.Namespace }} patch pvc {{ join " " . }} -p '{"spec":{"resources":{"requests":{"storage":"{{ $size }}"}}}}'
{{- end -}}

{{- $kept := include "conclave.storage" . | fromJson -}}
{{- $otherSize := ne (include "conclave.bytes" $kept.size | int64) $bytes -}}
{{- $otherClass := ne ($kept.className | default "") (.Values.storage.className | default "") -}}
{{- if or $otherSize $otherClass }}

WARNING: New volumes still get {{ $kept.size }} of {{ with $kept.className }}the class {{ . }}{{ else }}the default class{{ end }} until you recreate the StatefulSet.
Existing volumes cannot shrink or change their class. See "Grow the volumes" in docs/kubernetes.md.
{{- end -}}
{{- end }}
