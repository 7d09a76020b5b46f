{{- /* Helm renders this file first. */}}
{{- include "conclave.checkNameIsFree" . }}
{{- include "conclave.checkAuth" . }}
{{- if include "conclave.auth" . }}
{{- $name := printf "%s-users" (include "conclave.fullname" .) }}
{{- $users := include "conclave.users" . }}
{{- $secret := include "conclave.passwordSecret" . }}
{{- $before := dig "data" dict (lookup "v1" "Secret" .Release.Namespace $name) }}
{{- include "conclave.checkAccessChange" (list . (get $before "users.yaml" | b64dec) $users) }}
{{- $root := "" }}
{{- with lookup "v1" "Secret" .Release.Namespace $secret }}
{{- $passwords := .data | default dict }}
{{- range list "root-password" (include "conclave.passwordKey" $) }}
{{- if not (regexMatch `^[^\r\n]+$` (get $passwords . | b64dec)) }}
{{- fail (printf "the key %s of the Secret %s is missing, is empty or has a line ending, which clients would send as part of the password" . $secret) }}
{{- else if gt (get $passwords . | b64dec | len) 72 }}
{{- fail (printf "the key %s of the Secret %s is too long: a password has at most 72 bytes" . $secret) }}
{{- end }}
{{- end }}
{{- $root = get $passwords "root-password" }}
{{- else }}
{{- if and (not .Values.auth.passwordSecret) (include "conclave.isMissing" (list . $secret)) }}
{{- include "conclave.checkNoVolumes" (list . $secret) }}
{{- if include "conclave.restores" . }}
{{- fail (printf "the Secret %s is missing, and a restore brings back the previous passwords: create the Secret from your copy" $secret) }}
{{- end }}
{{- $root = randAlphaNum 32 | b64enc }}
{{ include "conclave.generatedSecret" (list . $secret) }}
  root-password: {{ $root }}
  password: {{ randAlphaNum 32 | b64enc }}
{{- end }}
{{- end }}
{{- $checksum := and $root (sha256sum $root | b64enc) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
data:
  users.yaml: {{ b64enc $users }}
  {{- with $checksum }}
  root-password.sha256: {{ . }} # tells the next upgrade whether it has changed
  {{- end }}
{{- if and $before $checksum (ne (get $before "root-password.sha256") $checksum) }}
---
# Only root can change root's password, so no Job can apply a new one. The upgrade fails unless it is valid.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "conclave.jobName" (list . "-check-root-password" 63) }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec: {{- include "conclave.usersJob" (list . 0 (list "user" "get" "root")) | nindent 2 }}
{{- end }}
---
{{- $spec := include "conclave.applyUsersJob" . }}
# Members read the users only when they form the cluster, so every revision applies them again. This is
# not a Helm hook: with helm --wait, an application that needs the change would keep a hook from running.
{{- $suffix := print $spec $users .Release.Revision | sha256sum | trunc 8 }}
{{ include "conclave.applyingJob" (list . (print (include "conclave.jobName" (list . "-users-" 55)) $suffix) $spec) }}
{{- end }}
