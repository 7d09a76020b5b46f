{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "conclave.fullname" . | toYaml }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "conclave.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: etcd-server-ssl}]
      from:
        - podSelector:
            matchLabels: {{- include "conclave.selector" . | nindent 14 }}
    - ports: [{port: etcd-client-ssl}]
      {{- with .Values.networkPolicy.clients }}
      from: {{- include "conclave.yaml" (list . false) | nindent 8 }}
      {{- end }}
    # The chart's own Jobs are always allowed.
    - ports: [{port: etcd-client-ssl}, {port: metrics}]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: {{ include "conclave.fullname" . | toYaml }}
            matchExpressions:
              - {key: app.kubernetes.io/name, operator: In, values: [conclave-members, conclave-backup]}
    {{- with .Values.networkPolicy.monitoring }}
    - ports: [{port: metrics}]
      from: {{- include "conclave.yaml" (list . false) | nindent 8 }}
    {{- end }}
{{- end }}
