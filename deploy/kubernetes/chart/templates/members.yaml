{{- $runs := include "conclave.running" . | fromJson }}
{{- $shrinks := and $runs (lt (int .Values.replicas) (int (dig "spec" "replicas" 0 $runs))) }}
{{- $adds := include "conclave.jobName" (list . "-members-" 55) }}
{{- if include "conclave.hasAdmin" . }}
{{- if $shrinks }}
{{- range (lookup "batch/v1" "Job" .Release.Namespace "").items }}
{{- if and (regexMatch (printf "^%s[0-9a-f]{8}$" (regexQuoteMeta $adds)) .metadata.name) (dig "status" "active" 0 .) }}
{{- fail (printf "replicas: the Job %s is still running, and would add the removed members again: wait for it, or run kubectl -n %s delete job %[1]s --cascade=foreground" .metadata.name $.Release.Namespace) }}
{{- end }}
{{- end }}
{{- end }}
{{- if include "conclave.connected" . }}
# Members are removed before their pods are deleted. A rollback runs the hooks of the revision that it
# returns to, so every revision has this one.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "conclave.jobName" (list . "-remove-members" 63) }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: {{ if $shrinks }}pre-upgrade,{{ end }}pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec: {{- include "conclave.membersJob" (list . "--remove-only") | nindent 2 }}
---
{{- end }}
{{- $spec := include "conclave.applyMembersJob" . }}
# New pods wait until this Job adds their members, or raises autopilot's target size. It is not a Helm hook:
# helm --wait waits for both. A Job is immutable, so each one has a unique name.
{{ include "conclave.applyingJob" (list . (print $adds (sha256sum $spec | trunc 8)) $spec) }}
{{- else if $shrinks }}
{{- fail (printf "replicas: scaling from %d to %d members requires removing members first: set clientSecret; see values.yaml" (int $runs.spec.replicas) (int .Values.replicas)) }}
{{- end }}
