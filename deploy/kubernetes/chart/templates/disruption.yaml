apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "conclave.fullname" . | toYaml }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "conclave.selector" . | nindent 6 }}
