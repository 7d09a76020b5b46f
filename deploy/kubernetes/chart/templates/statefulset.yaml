{{- include "conclave.checkName" . }}
{{- include "conclave.checkSize" . }}
{{- $pod := include "conclave.member" . }}
{{- include "conclave.checkMember" (list . $pod) }}
{{- include "conclave.checkRollout" (list . (include "conclave.podChecksum" .)) }}
{{- $storage := include "conclave.storage" . | fromJson }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "conclave.fullname" . | toYaml }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
  annotations: {{- include "conclave.runningAnnotations" . | nindent 4 }}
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
        {{- with $storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $storage.size }}
