{{/* The client port in password mode, "tls" or "plaintext". Empty without password mode. */}}
{{- define "conclave.auth" -}}
{{- with .Values.auth }}{{ if .enabled }}{{ if .plaintext }}plaintext{{ else }}tls{{ end }}{{ end }}{{ end -}}
{{- end }}

{{/* The application's user, and the Secret and key of its password. Parent charts use these names. */}}
{{- define "conclave.user" -}}
{{ .Values.auth.user | default "app" }}
{{- end }}

{{- define "conclave.passwordSecret" -}}
{{ .Values.auth.passwordSecret | default (printf "%s-passwords" (include "conclave.fullname" .)) }}
{{- end }}

{{- define "conclave.passwordKey" -}}
{{ ternary "root-password" "password" (eq (include "conclave.user" .) "root") }}
{{- end }}

{{- define "conclave.tlsSecret" -}}
{{ .Values.auth.tlsSecret | default (printf "%s-server-cert" (include "conclave.fullname" .)) }}
{{- end }}

{{/*
The file for --first-state and "conclave apply". The role chart:USER has no user. It tracks what any revision has
granted, so that --prune-tracked can revoke that, even in a rollback, which renders nothing.
*/}}
{{- define "conclave.users" -}}
{{- $user := include "conclave.user" . -}}
version: 1
authentication: on
users:
  - {name: root, password-file: /etc/conclave-passwords/root-password, roles: [root]}
{{- if ne $user "root" }}
  - {name: {{ toJson $user }}, password-file: /etc/conclave-passwords/password, roles: [{{ toJson $user }}]}
roles:
{{- range list (print "chart:" $user) $user }}
  - name: {{ toJson . }}
    permissions: [{access: readwrite, prefix: {{ $.Values.auth.prefix | default "" | toJson }}}]
{{- end }}
{{- else if .Values.auth.prefix }}
{{- fail "auth.prefix: the user root can access all keys: set another auth.user, or remove the prefix" }}
{{- end }}
{{- end }}

{{/*
Fails if the application's access changes, and the Job cannot revoke the previous access: an older chart has not
tracked it. The arguments are the top context, and the previous and the new users file.
*/}}
{{- define "conclave.checkAccessChange" -}}
{{- $top := index . 0 -}}
{{- $before := index . 1 -}}
{{- $trackingRole := `  - name: "chart:.*\n.*\n` -}}
{{- $changed := ne (regexReplaceAll $trackingRole $before "") (regexReplaceAll $trackingRole (index . 2) "") -}}
{{- $revocable := regexMatch $trackingRole $before -}}
{{- $remains := and (contains "\nroles:" $before) (not $revocable) -}}
{{- if and $changed $remains (not (kindIs "bool" $top.Values.auth.prune)) -}}
  {{- fail "auth.user or auth.prefix has changed: first upgrade the chart and its image with the previous values. Or set auth.prune=true to delete the previous access and every user that the chart did not create, or auth.prune=false to keep them" -}}
{{- end -}}
{{- end }}

{{- define "conclave.usersMounts" -}}
- {name: users, mountPath: /etc/conclave-users, readOnly: true}
- {name: passwords, mountPath: /etc/conclave-passwords, readOnly: true}
{{- end }}

{{- define "conclave.usersVolumes" -}}
- name: users
  secret:
    secretName: {{ include "conclave.fullname" . }}-users
    defaultMode: 0440
- name: passwords
  secret:
    secretName: {{ include "conclave.passwordSecret" . | quote }}
    defaultMode: 0440
{{- end }}

{{/*
Fails if the mode changes for a running cluster. Its members would ignore --first-state, or reject the
application and the chart's Jobs.
*/}}
{{- define "conclave.checkAuth" -}}
{{- with include "conclave.running" . | fromJson -}}
  {{- $had := dig "metadata" "annotations" "conclave/auth" "" . -}}
  {{- if and (include "conclave.auth" $) (not $had) -}}
    {{- fail "auth.enabled: an upgrade cannot turn on password mode, because the cluster already exists: see \"Convert a cluster\" in docs/kubernetes-passwords.md" -}}
  {{- else if and $had (not (include "conclave.auth" $)) -}}
    {{- fail "auth.enabled: an upgrade cannot turn off password mode, because clients without a certificate would be rejected: keep auth.enabled=true and the other values of auth, for example with --reuse-values" -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* The spec of a Job that logs in as root. The arguments are the top context, the retries and the command. */}}
{{- define "conclave.usersJob" -}}
{{- $top := index . 0 -}}
backoffLimit: {{ index . 1 }}
template:
  {{- include "conclave.jobPod" (list $top "conclave-members" "users" "Never") | nindent 2 }}
        args: {{ index . 2 | toJson }}
        {{- include "conclave.client" (list $top "") | nindent 8 }}
          {{- include "conclave.usersMounts" $top | nindent 10 }}
    {{- include "conclave.clientVolumes" (list $top "") | nindent 4 }}
      {{- include "conclave.usersVolumes" $top | nindent 6 }}
{{- end }}

{{/*
The spec of the Job that applies the users file. Unless auth.prune is true, what was granted by command stays.
--prune-tracked implies --keep-extra, and versions up to 0.8 behave that way without knowing the flag.
*/}}
{{- define "conclave.applyUsersJob" -}}
{{- $args := list "apply" "--file=/etc/conclave-users/users.yaml" }}
{{- if eq (toString .Values.auth.prune) "true" }}
{{- $args = append $args "--prune" }}
{{- else if not (kindIs "bool" .Values.auth.prune) }}
{{- $args = append $args "--prune-tracked=chart:" }}
{{- else if not (regexMatch `^v?0\.8(\.\d+)?($|@|-[a-z])` (.Values.image.tag | default "")) }}
{{- $args = append $args "--keep-extra" }}
{{- end }}
{{- include "conclave.usersJob" (list . 10 $args) }}
{{- end }}
