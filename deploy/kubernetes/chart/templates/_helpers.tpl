{{/* The Service for clients has the full name, and this headless Service gives each member a DNS name: */}}
{{- define "conclave.peers" -}}
{{ include "conclave.fullname" . }}-peers
{{- end }}

{{- define "conclave.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The members as a value of --initial-cluster. */}}
{{- define "conclave.members" -}}
{{- $domain := printf "%s.%s" (include "conclave.peers" .) (include "conclave.domain" .) -}}
{{- range $i := until (int .Values.replicas) -}}
{{ if $i }},{{ end }}{{ include "conclave.fullname" $ }}-{{ $i }}=https://{{ include "conclave.fullname" $ }}-{{ $i }}.{{ $domain }}:2380
{{- end }}
{{- end }}

{{/* Names in the members' server certificates, in addition to each member's own. */}}
{{- define "conclave.certHosts" -}}
{{- $name := include "conclave.fullname" . -}}
{{- $service := printf "%s.%s" $name .Release.Namespace -}}
{{- $domain := include "conclave.domain" . -}}
{{- concat (list $name $service (printf "%s.svc" $service) (printf "%s.%s" $name $domain) (printf "%s.%s" (include "conclave.peers" .) $domain)) .Values.certHosts | join "," }}
{{- end }}

{{/* With --reuse-values, a release of an older chart has no such value. */}}
{{- define "conclave.updateStrategy" -}}
{{ .Values.updateStrategy | default "RollingUpdate" }}
{{- end }}

{{/* The instance is the full name, so that no selector matches the pods of a parent chart or of another cluster. */}}
{{- define "conclave.selector" -}}
app.kubernetes.io/name: conclave
app.kubernetes.io/instance: {{ include "conclave.fullname" . | toYaml }}
{{- end }}

{{- define "conclave.labels" -}}
{{ include "conclave.labelsWith" (list . dict) }}
{{- end }}

{{/* The arguments are the top context, and labels that take precedence over commonLabels. */}}
{{- define "conclave.labelsWith" -}}
{{ include "conclave.selector" (first .) }}
app.kubernetes.io/version: {{ (first .).Chart.AppVersion | quote }}
{{- with include "conclave.userLabels" . }}
{{ . }}
{{- end }}
{{- end }}

{{/* Only the labels from the values, with the same arguments. */}}
{{- define "conclave.userLabels" -}}
{{- $labels := dict -}}
{{- range list (first .).Values.commonLabels (last .) -}}
  {{- range $key, $value := . -}}
    {{- if regexMatch `^app\.kubernetes\.io/(name|instance|version)$` $key -}}
      {{- fail (printf "the chart sets the label %s: remove it from your values" $key) -}}
    {{- end -}}
    {{- if not (kindIs "invalid" $value) }}{{ $_ := set $labels $key $value }}{{ end -}}
  {{- end -}}
{{- end -}}
{{- with $labels }}{{ include "conclave.yaml" (list . true) }}{{ end -}}
{{- end }}

{{/*
The name of a Job or CronJob: the full name and a suffix, in at most the given length. The
arguments are the top context, the suffix and the length.
*/}}
{{- define "conclave.jobName" -}}
{{- $name := include "conclave.fullname" (index . 0) -}}
{{- $available := sub (index . 2) (len (index . 1)) | int -}}
{{- if gt (len $name) $available -}}
{{- $name = printf "%s-%s" (trunc (sub $available 7 | int) $name) (sha256sum $name | trunc 6) -}}
{{- end -}}
{{ $name }}{{ index . 1 }}
{{- end }}

{{/*
The first dictionary, with its fields replaced by those of the second. The defaults of the security
contexts are here because --reuse-values ignores the values.yaml of a newer chart.
*/}}
{{- define "conclave.override" -}}
{{- $fields := index . 0 -}}
{{- range $key, $value := index . 1 -}}
{{- $_ := set $fields $key $value -}}
{{- if kindIs "invalid" $value }}{{ $_ = unset $fields $key }}{{ end -}}
{{- end -}}
{{- include "conclave.yaml" (list $fields false) -}}
{{- end }}

{{/*
Like toYaml, but quotes booleans and numbers where Kubernetes requires a string: --set and values
files parse false and 1 as other types. The arguments are the value, and whether all of its scalars
are strings, as in annotations.
*/}}
{{- define "conclave.yaml" -}}
{{ (printf `{"value": %s}` (include "conclave.json" .) | fromJson).value | toYaml }}
{{- end }}

{{/* The same as JSON, which can be built recursively. */}}
{{- define "conclave.json" -}}
{{- $value := index . 0 -}}
{{- $quote := index . 1 -}}
{{- $stringFields := list "name" "key" "value" "values" "labels" "annotations" "matchLabels" "volumeAttributes" -}}
{{- $parts := list -}}
{{- if kindIs "map" $value -}}
  {{- range $key, $field := $value -}}
    {{- $parts = append $parts (printf "%s: %s" (toJson $key) (include "conclave.json" (list $field (or $quote (has $key $stringFields))))) -}}
  {{- end -}}
  {{- printf "{%s}" (join "," $parts) -}}
{{- else if kindIs "slice" $value -}}
  {{- range $value }}{{ $parts = append $parts (include "conclave.json" (list . $quote)) }}{{ end -}}
  {{- printf "[%s]" (join "," $parts) -}}
{{- else if and $quote (not (has (kindOf $value) (list "string" "invalid"))) -}}
  {{- toJson $value | quote -}}
{{- else -}}
  {{- toJson $value -}}
{{- end -}}
{{- end }}

{{/* What all containers have in common. */}}
{{- define "conclave.container" -}}
{{- $security := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{- include "conclave.override" (list $security .Values.securityContext) | nindent 2 }}
{{- end }}

{{/* What all pods have in common. fsGroup makes the files of Secrets readable by that group only. */}}
{{- define "conclave.pod" -}}
{{- $security := dict "runAsNonRoot" true "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{- if not .Values.platformAssignsUser -}}
{{- $security = merge $security (dict "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532) -}}
{{- end -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- include "conclave.override" (list $security .Values.podSecurityContext) | nindent 2 }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- include "conclave.yaml" (list . true) | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- include "conclave.yaml" (list . false) | nindent 2 }}
{{- end }}
{{- end }}

{{/* The members' service account, or nothing for the namespace's default. */}}
{{- define "conclave.serviceAccount" -}}
{{- with .Values.serviceAccount -}}
{{ .name | default (ternary (include "conclave.fullname" $) "" (not (not .create))) }}
{{- end -}}
{{- end }}

{{/*
The start of a Job's pod, up to the arguments of its container. The arguments are the top context,
the name of the application, the name of the container and the restart policy.
*/}}
{{- define "conclave.jobPod" -}}
{{- $top := index . 0 -}}
{{- $jobs := $top.Values.jobs | default dict -}}
{{- $account := $top.Values.serviceAccount | default dict -}}
metadata:
  labels:
    app.kubernetes.io/name: {{ index . 1 }}
    app.kubernetes.io/instance: {{ include "conclave.fullname" $top | toYaml }}
    {{- with include "conclave.userLabels" (list $top $jobs.podLabels) }}
    {{- . | nindent 4 }}
    {{- end }}
  {{- with $jobs.podAnnotations }}
  annotations: {{- include "conclave.yaml" (list . true) | nindent 4 }}
  {{- end }}
spec:
  {{- include "conclave.pod" $top | nindent 2 }}
  {{- /* With the members' anti-affinity, a Job would find no node if each has a member. */}}
  {{- with ($top.Values.affinity | default dict).nodeAffinity }}
  affinity:
    nodeAffinity: {{- include "conclave.yaml" (list . false) | nindent 6 }}
  {{- end }}
  {{- /* Hooks run before Helm creates an account, so Jobs can only use an existing one. */}}
  {{- if and $account.name (not $account.create) }}
  serviceAccountName: {{ quote $account.name }}
  {{- end }}
  restartPolicy: {{ index . 3 }}
  containers:
    - name: {{ index . 2 }}
      {{- include "conclave.container" $top | nindent 6 }}
      workingDir: / # only user 65532 can enter the image's working directory
      {{- /* Not in values.yaml, where Helm would merge the request with a lower limit. */}}
      resources: {{- $jobs.resources | default (dict "requests" (dict "cpu" "100m")) | toYaml | nindent 8 }}
{{- end }}

{{/* Not empty if the chart's Jobs can connect as an administrator. */}}
{{- define "conclave.hasAdmin" -}}
{{- if or .Values.clientSecret (include "conclave.auth" .) }}true{{ end -}}
{{- end }}

{{/*
The environment and the first mounts of a client command that connects to the ready members. The
arguments are the top context and the Secret with a client certificate. Without one, it logs in as root.
*/}}
{{- define "conclave.client" -}}
{{- $top := index . 0 -}}
{{- $certificate := index . 1 -}}
{{- $ca := eq (include "conclave.auth" $top) "tls" -}}
env:
  - name: CONCLAVE_ENDPOINTS
    value: {{ include "conclave.url" $top }}
  {{- if $ca }}
  - name: CONCLAVE_CACERT
    value: /etc/conclave-server/ca.crt
  {{- end }}
  {{- if $certificate }}
  {{- range ternary (list "CERT" "KEY") (list "CACERT" "CERT" "KEY") $ca }}
  - name: CONCLAVE_{{ . }}
    value: /etc/conclave-client/client.pem
  {{- end }}
  {{- else }}
  - name: CONCLAVE_USER
    value: root
  - name: CONCLAVE_PASSWORD
    valueFrom: {secretKeyRef: {name: {{ include "conclave.passwordSecret" $top | quote }}, key: root-password}}
  - name: CONCLAVE_DIAL_TIMEOUT # the login waits for a cluster that is still forming
    value: 1m
  {{- end }}
volumeMounts:
  {{- if $certificate }}
  - {name: client, mountPath: /etc/conclave-client, readOnly: true}
  {{- end }}
  {{- if $ca }}
  - {name: server-cert, mountPath: /etc/conclave-server, readOnly: true}
  {{- end }}
{{- end }}

{{/* The first volumes of such a command, with the same arguments. */}}
{{- define "conclave.clientVolumes" -}}
volumes:
  {{- with index . 1 }}
  - name: client
    secret:
      secretName: {{ quote . }}
      defaultMode: 0440
  {{- end }}
  {{- if eq (include "conclave.auth" (index . 0)) "tls" }}
  - name: server-cert
    secret:
      secretName: {{ include "conclave.tlsSecret" (index . 0) | quote }}
      items: [{key: ca.crt, path: ca.crt}]
  {{- end }}
{{- end }}

{{/* The spec of a Job that changes the membership. Its arguments are passed to the command. */}}
{{- define "conclave.membersJob" -}}
{{- $top := index . 0 -}}
{{- $client := list $top (and (not (include "conclave.auth" $top)) $top.Values.clientSecret) -}}
backoffLimit: 10
template:
  {{- include "conclave.jobPod" (list $top "conclave-members" "members" "OnFailure") | nindent 2 }}
        args: {{ concat (list "member" "apply") (rest .) (list (include "conclave.members" $top)) | toJson }}
        {{- include "conclave.client" $client | nindent 8 }}
    {{- include "conclave.clientVolumes" $client | nindent 4 }}
{{- end }}

{{- define "conclave.applyMembersJob" -}}
{{ include "conclave.membersJob" (list . "--wait=1h") }}
{{- end }}

{{/*
Fails an upgrade whose rolling update would lose the quorum. The StatefulSet controller replaces pods
from the last to the first. It waits for those that it has replaced, but with Parallel it ignores an
earlier one that is down. "conclave check rollout" applies the same rule before a rollback.
*/}}
{{- define "conclave.checkRollout" -}}
{{- $top := index . 0 -}}
{{- $runs := include "conclave.running" $top | fromJson -}}
{{- if and $runs (eq (include "conclave.updateStrategy" $top) "RollingUpdate") (ne (dig "metadata" "annotations" "checksum/pod" "" $runs) (index . 1)) -}}
  {{- $voters := min $top.Values.replicas (dig "spec" "replicas" 0 $runs) | int -}}
  {{- $down := list -}}
  {{- range $i := until $voters -}}
    {{- $name := printf "%s-%d" (include "conclave.fullname" $top) $i -}}
    {{- $pod := lookup "v1" "Pod" $top.Release.Namespace $name -}}
    {{- $ready := false -}}
    {{- range dig "status" "conditions" list $pod -}}
      {{- if and (eq .type "Ready") (eq .status "True") -}}
        {{- $ready = not (dig "metadata" "deletionTimestamp" "" $pod) -}}
      {{- end -}}
    {{- end -}}
    {{- if not $ready -}}
      {{- $down = append $down $name -}}
    {{- else if and $down (le (sub $voters (add1 (len $down))) (div $voters 2)) -}}
      {{- fail (printf "this upgrade restarts %s while %s is not ready, which would lose the quorum: wait for that pod, or repair it. If the upgrade is the repair, add --set updateStrategy=OnDelete, and then delete only that pod" $name (join ", " $down)) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- end }}
