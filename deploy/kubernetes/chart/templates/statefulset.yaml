{{- include "conclave.checkName" . }}
{{- $pod := include "conclave.member" . }}
{{- include "conclave.checkMember" (list . $pod) }}
{{- $checksum := printf "%s %s" (include "conclave.updateStrategy" .) $pod | sha256sum }}
{{- include "conclave.checkRollout" (list . $checksum) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "conclave.fullname" . | toYaml }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
  annotations:
    checksum/pod: {{ $checksum }} # tells the next upgrade whether it restarts pods
    {{- with include "conclave.auth" . }}
    conclave/auth: {{ . }} # and that the cluster has passwords
    {{- end }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "conclave.peers" . }}
  podManagementPolicy: Parallel # the initial members wait for each other
  updateStrategy:
    type: {{ include "conclave.updateStrategy" . }}
    {{- if eq (include "conclave.updateStrategy" .) "RollingUpdate" }}
    rollingUpdate: {partition: 0}
    {{- else }}
    rollingUpdate: null # Kubernetes rejects OnDelete together with its default
    {{- end }}
  selector:
    matchLabels: {{- include "conclave.selector" . | nindent 6 }}
  template: {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
