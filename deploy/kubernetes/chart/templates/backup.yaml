{{- if .Values.backup.schedules }}
{{- $claim := .Values.backup.claim | default (printf "%s-backup" (include "conclave.fullname" .)) }}
{{- $certificate := .Values.backup.clientSecret }}
{{- if not (include "conclave.auth" .) }}
{{- $certificate = required "clientSecret: backups require a client certificate; see values.yaml" ($certificate | default .Values.clientSecret) }}
{{- else if and $certificate .Values.auth.plaintext }}
{{- fail "backup.clientSecret: a client certificate requires TLS: remove it or auth.plaintext" }}
{{- end }}
{{- if not .Values.backup.claim }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $claim }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.backup.size }}
{{- end }}
{{- range $name, $schedule := .Values.backup.schedules }}
---
# The previous file is replaced once the new one is complete. --protect keeps it if it is of another incarnation.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "conclave.jobName" (list $ (printf "-backup-%s" $name) 52) }}
  labels: {{- include "conclave.labels" $ | nindent 4 }}
spec:
  schedule: {{ $schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      template:
        {{- include "conclave.jobPod" (list $ "conclave-backup" "backup" "Never") | nindent 8 }}
              args: [snapshot, save, --protect={{ $name }}.db, /backup/{{ $name }}.db]
              {{- include "conclave.client" (list $ $certificate) | nindent 14 }}
                - {name: backup, mountPath: /backup}
          {{- include "conclave.clientVolumes" (list $ $certificate) | nindent 10 }}
            - name: backup
              persistentVolumeClaim:
                claimName: {{ quote $claim }}
{{- end }}
{{- end }}
