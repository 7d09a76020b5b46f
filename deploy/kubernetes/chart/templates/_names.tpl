{{/*
The name of the StatefulSet and the client Service, and the prefix of all other names. It does not depend
on .Chart.Name: an alias alone must not rename an existing cluster, which would start empty.
*/}}
{{- define "conclave.fullname" -}}
{{- $name := .Values.nameOverride | default "" -}}
{{- .Values.fullnameOverride | default (ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name)) -}}
{{- end }}

{{- define "conclave.scheme" -}}
{{ ternary "http" "https" (eq (include "conclave.auth" .) "plaintext") }}
{{- end }}

{{/* The URL for clients in Kubernetes. */}}
{{- define "conclave.url" -}}
{{ include "conclave.scheme" . }}://{{ include "conclave.fullname" . }}.{{ include "conclave.domain" . }}:2379
{{- end }}

{{/*
Fails if the name is too long, or if this upgrade creates the StatefulSet while it deletes one that no
instance of this chart has claimed: see name/claimed/first/claim.yaml. The ConfigMap identifies a cluster
whose StatefulSet was deleted, as for larger volumes.
*/}}
{{- define "conclave.checkName" -}}
{{- $name := include "conclave.fullname" . -}}
{{- if gt (len $name) 52 -}}
  {{- fail (printf "the name %s is longer than 52 characters, the limit for a StatefulSet: use a shorter release name, or set fullnameOverride" $name) -}}
{{- end -}}
{{- if and .Release.IsUpgrade (not (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) -}}
  {{- $clusters := list -}}
  {{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items -}}
    {{- $app := dig "spec" "selector" "matchLabels" "app.kubernetes.io/name" "" . -}}
    {{- if eq $app "conclave" }}{{ $clusters = append $clusters . }}{{ end -}}
  {{- end -}}
  {{- range (lookup "v1" "ConfigMap" .Release.Namespace "").items -}}
    {{- $app := dig "metadata" "labels" "app.kubernetes.io/name" "" . -}}
    {{- if and (eq $app "conclave") (dig "data" "initial-cluster" "" .) }}{{ $clusters = append $clusters . }}{{ end -}}
  {{- end -}}

  {{- range $clusters -}}
    {{- $ours := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name -}}
    {{- if and $ours (not (hasKey $.Release (printf "conclave/%s" .metadata.name))) -}}
      {{- fail (printf "this upgrade renames the StatefulSet %s to %s, which would start empty: set fullnameOverride=%[1]s" .metadata.name $name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* Fails if the StatefulSet or the volume claims of this name are another chart's, such as the etcd that this one replaces. */}}
{{- define "conclave.checkNameIsFree" -}}
{{- $name := include "conclave.fullname" . -}}
{{- $label := "app.kubernetes.io/name" -}}
{{- $advice := "belongs to another application: give conclave a name of its own with fullnameOverride; see docs/replace-etcd.md" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
  {{- if ne (dig "spec" "selector" "matchLabels" $label "" .) "conclave" }}{{ fail (printf "the StatefulSet %s %s" $name $advice) }}{{ end -}}
{{- end -}}
{{- with lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) -}}
  {{- if ne (dig "metadata" "labels" $label "conclave" .) "conclave" }}{{ fail (printf "the volume claim %s %s" .metadata.name $advice) }}{{ end -}}
{{- end -}}
{{- end }}
