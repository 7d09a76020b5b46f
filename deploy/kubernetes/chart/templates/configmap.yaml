# Kept out of the StatefulSet, so that scaling does not restart any member.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "conclave.fullname" . | toYaml }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
  {{- if include "conclave.autopilot" . }}
  annotations:
    conclave/autopilot: "true" # tells the next upgrade to keep it
  {{- end }}
data:
  # Members with autopilot read the size, and others read the list.
  cluster-size: {{ int .Values.replicas | quote }}
  initial-cluster: {{ include "conclave.members" . }}
  {{- if not (include "conclave.olderImage" .) }}
  # Only pods that were created with the chart's restore.from read these. They can outlive that value.
  {{- include "conclave.restoreFlags" . | nindent 2 }}
  {{- end }}
