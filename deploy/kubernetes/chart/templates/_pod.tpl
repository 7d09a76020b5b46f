{{/* Not empty if the members may use S3. They refuse flags for credentials without --backup-to or --restore-from. */}}
{{- define "conclave.backsUpToS3" -}}
{{- if regexMatch "^(?i)(s3:|\\$\\()" ((.Values.restore | default dict).from | default "") }}true{{ end -}}
{{- if regexMatch "^(?i)(s3:|\\$\\()" (.Values.backup.to | default "") }}true{{ end -}}
{{- range .Values.extraArgs }}{{ if regexMatch "^--backup-to=(?i)(s3:|\\$\\()" . }}true{{ end }}{{ end -}}
{{- range .Values.extraEnv }}{{ if regexMatch "^(CONCLAVE|ETCD)_BACKUP_TO$" .name }}true{{ end }}{{ end -}}
{{- end }}

{{/* The pod of a member. */}}
{{- define "conclave.member" -}}
{{- $host := printf "$(POD_NAME).%s.%s" (include "conclave.peers" .) (include "conclave.domain" .) -}}
{{- $autopilot := include "conclave.autopilot" . -}}
{{- $auth := include "conclave.auth" . -}}
{{- $login := .Values.serviceAccountLogin -}}
{{- if and $login (eq $auth "plaintext") }}{{ fail "serviceAccountLogin: logins require TLS: remove it or auth.plaintext" }}{{ end -}}
{{- $s3 := include "conclave.backsUpToS3" . -}}
{{- $source := .Values.backup.credentialsSource | default "static" -}}
{{- $keys := and $s3 (eq $source "static") .Values.backup.credentialsSecret -}}
{{- $restore := .Values.restore | default dict -}}
{{- $restoreKey := and $restore.from $restore.keySecret -}}
{{- $restoreClaim := and $restore.from $restore.claim -}}
{{- $restoreSettings := include "conclave.restoreSettings" . | fromJson -}}
{{- $tmp := "conclave-tmp" -}}
{{- range .Values.extraVolumeMounts }}{{ if eq (clean .mountPath) "/tmp" }}{{ $tmp = "" }}{{ end }}{{ end -}}
{{- $nodeVariable := "KUBERNETES_NODE_NAME" -}}
{{- range .Values.extraEnv }}{{ if eq (toString .name) $nodeVariable }}{{ $nodeVariable = "" }}{{ end }}{{ end -}}
{{- $annotations := dict -}}
{{- with $tmp }}{{ $annotations = dict "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" . }}{{ end -}}
metadata:
  labels: {{- include "conclave.labelsWith" (list . .Values.podLabels) | nindent 4 }}
  {{- with mergeOverwrite $annotations (.Values.podAnnotations | default dict) }}
  annotations: {{- include "conclave.yaml" (list . true) | nindent 4 }}
  {{- end }}
spec:
  {{- include "conclave.pod" . | nindent 2 }}
  {{- with include "conclave.serviceAccount" . }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  terminationGracePeriodSeconds: 60
  {{- include "conclave.placement" . | nindent 2 }}
  containers:
    - name: conclave
      {{- include "conclave.container" . | nindent 6 }}
      args:
        - --name=$(POD_NAME)
        - --data-dir=/var/lib/conclave/data
        - --cluster-secret-file=/etc/conclave/cluster.secret
        {{- if $autopilot }}
        - --autopilot
        - --discovery-srv={{ include "conclave.peers" . }}.{{ include "conclave.domain" . }}.
        - --cluster-size=$(CLUSTER_SIZE)
        {{- else }}
        - --initial-cluster=$(INITIAL_CLUSTER)
        {{- end }}
        - --initial-cluster-state=auto
        - --initial-advertise-peer-urls=https://{{ $host }}:2380
        - --listen-client-urls={{ include "conclave.scheme" . }}://0.0.0.0:2379
        - --advertise-client-urls={{ include "conclave.scheme" . }}://{{ $host }}:2379
        - --listen-metrics-urls=http://0.0.0.0:2381
        - {{ printf "--server-cert-hosts=%s" (include "conclave.certHosts" .) | quote }}
        {{- if $auth }}
        - --first-state=/etc/conclave-users/users.yaml
        - --client-cert-optional # admits such clients only while authentication is enabled
        {{- end }}
        {{- if eq $auth "tls" }}
        - --sni-cert-file=/etc/conclave-server/tls.crt
        - --sni-key-file=/etc/conclave-server/tls.key
        - --sni-ca-file=/etc/conclave-server/ca.crt
        {{- end }}
        {{- if $login }}
        - --login-key-url=https://kubernetes.default.svc/openid/v1/jwks
        - --login-key-token-file=/etc/conclave-login/token
        - --login-key-ca-file=/etc/conclave-login/ca.crt
        {{- end }}
        {{- with .Values.backup.to }}
        - {{ printf "--backup-to=%s" . | quote }}
        {{- end }}
        {{- if and .Values.backup.continuous .Values.backup.to }}
        - --backup-continuous
        {{- end }}
        {{- if $keys }}
        - --backup-credentials-file=/etc/conclave-backup/credentials
        {{- end }}
        {{- if and $s3 (ne $source "static") }}
        - --backup-credentials-source={{ $source }}
        {{- end }}
        {{- range $restoreSettings.args }}
        - {{ quote . }}
        {{- end }}
        {{- range .Values.extraArgs }}
        - {{ . | quote }}
        {{- end }}
      env:
        - name: POD_NAME
          valueFrom: {fieldRef: {fieldPath: metadata.name}}
        {{- $key := ternary "initial-cluster" "cluster-size" (not $autopilot) }}
        - name: {{ upper $key | replace "-" "_" }}
          valueFrom: {configMapKeyRef: {name: {{ include "conclave.fullname" . | toYaml }}, key: {{ $key }}}}
        {{- with $nodeVariable }}
        - name: {{ . }} # for conclave status
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        {{- end }}
        {{- if not (include "conclave.setsFlag" (list . "shutdown-delay")) }}
        # A deleted pod serves until the Service has dropped it.
        - name: CONCLAVE_SHUTDOWN_DELAY
          value: 5s
        {{- end }}
        {{- with $restoreSettings.env }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- with .Values.extraEnv }}
        {{- include "conclave.yaml" (list . false) | nindent 8 }}
        {{- end }}
      ports:
        - {name: etcd-client-ssl, containerPort: 2379}
        - {name: etcd-server-ssl, containerPort: 2380}
        - {name: metrics, containerPort: 2381}
      # A member responds once it has joined, which may wait for the other members or for a snapshot.
      startupProbe:
        httpGet: {path: /livez, port: metrics}
        periodSeconds: 5
        timeoutSeconds: 5
        failureThreshold: 2147483647 # a standby waits indefinitely, and a large restore takes hours
      livenessProbe:
        httpGet: {path: /livez, port: metrics}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 3
      readinessProbe:
        httpGet: {path: /readyz, port: metrics}
        periodSeconds: 5
        timeoutSeconds: 5
      {{- with .Values.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/conclave}
        - {name: secret, mountPath: /etc/conclave, readOnly: true}
        {{- with $tmp }}
        - {name: {{ . }}, mountPath: /tmp}
        {{- end }}
        {{- if $auth }}
        {{- include "conclave.usersMounts" . | nindent 8 }}
        {{- end }}
        {{- if eq $auth "tls" }}
        - {name: server-cert, mountPath: /etc/conclave-server, readOnly: true}
        {{- end }}
        {{- if $login }}
        - {name: conclave-login, mountPath: /etc/conclave-login, readOnly: true}
        {{- end }}
        {{- if $keys }}
        - {name: backup, mountPath: /etc/conclave-backup, readOnly: true}
        {{- end }}
        {{- if $restoreKey }}
        - {name: restore-key, mountPath: /etc/conclave-restore, readOnly: true}
        {{- end }}
        {{- if $restoreClaim }}
        - {name: conclave-restore, mountPath: /backup, readOnly: true}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- include "conclave.yaml" (list . false) | nindent 8 }}
        {{- end }}
  volumes:
    {{- with $keys }}
    - name: backup
      secret:
        secretName: {{ quote . }}
        defaultMode: 0440
    {{- end }}
    {{- with $restoreKey }}
    - name: restore-key
      secret:
        secretName: {{ quote . }}
        defaultMode: 0440
        optional: true
    {{- end }}
    {{- with $restoreClaim }}
    - name: conclave-restore
      persistentVolumeClaim: {claimName: {{ quote . }}, readOnly: true}
    {{- end }}
    - name: secret
      secret:
        secretName: {{ .Values.clusterSecret | default (include "conclave.fullname" .) | quote }}
        defaultMode: 0440
    {{- if $auth }}
    {{- include "conclave.usersVolumes" . | nindent 4 }}
    {{- end }}
    {{- if eq $auth "tls" }}
    - name: server-cert
      secret:
        secretName: {{ include "conclave.tlsSecret" . | quote }}
        defaultMode: 0440
    {{- end }}
    {{- if $login }}
    - name: conclave-login # unlike automountServiceAccountToken, not for injected sidecars
      projected:
        defaultMode: 0440
        sources:
          - serviceAccountToken: {path: token}
          - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
    {{- end }}
    {{- with $tmp }}
    - name: {{ . }}
      emptyDir: {} # on the node's disk, so that a dry run of a restore cannot fill the member's volume
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- include "conclave.yaml" (list . false) | nindent 4 }}
    {{- end }}
{{- end }}

{{/*
Fails for mistakes that Kubernetes accepts in a StatefulSet, and reports only when it has deleted a
pod and cannot create the next one. The arguments are the top context and the rendered pod.
*/}}
{{- define "conclave.checkMember" -}}
{{- $top := index . 0 -}}
{{- $spec := (index . 1 | fromYaml).spec -}}
{{- $volumes := list "data" -}}
{{- range $spec.volumes -}}
  {{- if has .name $volumes }}{{ fail (printf "extraVolumes: the name %q is already in use: choose another name" .name) }}{{ end -}}
  {{- $volumes = append $volumes .name -}}
{{- end -}}
{{- $paths := list -}}
{{- range (first $spec.containers).volumeMounts -}}
  {{- if not (has .name $volumes) }}{{ fail (printf "extraVolumeMounts: there is no volume %q: add it to extraVolumes" .name) }}{{ end -}}
  {{- if has (clean .mountPath) $paths }}{{ fail (printf "extraVolumeMounts: %s is already a mount point: choose another path" .mountPath) }}{{ end -}}
  {{- $paths = append $paths (clean .mountPath) -}}
{{- end -}}
{{- range $top.Values.extraEnv -}}
  {{- if has .name (list "POD_NAME" (index (first $spec.containers).env 1).name) }}{{ fail (printf "extraEnv: the chart sets %s: remove it from extraEnv" .name) }}{{ end -}}
{{- end -}}
{{- end }}
