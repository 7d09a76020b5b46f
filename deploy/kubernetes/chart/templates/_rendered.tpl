{{/*
Not empty if Helm has an API server, which returns a list even if it has no items. With helm template
and Argo CD, every lookup is empty. They get no hooks of Helm, which kubectl would run as ordinary Jobs.
*/}}
{{- define "conclave.connected" -}}
{{- $namespace := .Release.Namespace -}}
{{- if lookup "apps/v1" "StatefulSet" $namespace "" }}true{{ end -}}
{{- end }}

{{/*
A Job that applies the values to the cluster. The arguments are the top context, the name and the spec.
Reverted values repeat an earlier name, and a finished Job would not run again. Helm has deleted that Job.
Without Helm, it expires, and Argo CD replaces it at every sync. Argo CD starts no other sync while it
waits for the Job, and without a deadline, a Job whose pod cannot start never fails.
*/}}
{{- define "conclave.applyingJob" -}}
{{- $rendered := not (include "conclave.connected" (index . 0)) -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ index . 1 }}
  labels: {{- include "conclave.labels" (index . 0) | nindent 4 }}
  {{- if $rendered }}
  annotations:
    argocd.argoproj.io/hook: Sync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation
  {{- end }}
spec:
  {{- if $rendered }}
  activeDeadlineSeconds: 3600
  ttlSecondsAfterFinished: 60
  {{- end }}
  {{- index . 2 | nindent 2 }}
{{- end }}

{{/* A checksum of all such Jobs. Their specs name Secrets, but have nothing of their contents. */}}
{{- define "conclave.jobsChecksum" -}}
{{- $specs := include "conclave.applyMembersJob" . -}}
{{- if include "conclave.auth" . }}{{ $specs = print $specs (include "conclave.applyUsersJob" .) }}{{ end -}}
{{- sha256sum $specs -}}
{{- end }}
