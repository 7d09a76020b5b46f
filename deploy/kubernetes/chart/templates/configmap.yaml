# Kept out of the StatefulSet, so that scaling does not restart any member.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "conclave.fullname" . | toYaml }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
  annotations:
    {{- include "conclave.runningAnnotations" . | nindent 4 }}
    {{- if include "conclave.autopilot" . }}
    conclave/autopilot: "true" # tells the next upgrade to keep it
    {{- end }}
    {{- if include "conclave.hasAdmin" . }}
    checksum/jobs: {{ include "conclave.jobsChecksum" . }} # Argo CD starts no sync if only a hook changes
    {{- end }}
data:
  # Members with autopilot read the size, and others read the list.
  cluster-size: {{ int .Values.replicas | quote }}
  initial-cluster: {{ include "conclave.members" . }}
  # Only pods that were created with the chart's restore.from read these. They can outlive that value.
  {{- include "conclave.restoreFlags" . | nindent 2 }}
