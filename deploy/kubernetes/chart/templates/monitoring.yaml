{{- $monitoring := .Values.monitoring | default dict }}
{{- if $monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "conclave.fullname" . | toYaml }}
  labels: {{- include "conclave.labelsWith" (list . $monitoring.labels) | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "conclave.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      relabelings:
        # The alerts and etcd's mixin need one job for each cluster, with "etcd" in its name.
        - action: replace
          targetLabel: job
          replacement: {{ .Release.Namespace }}/{{ include "conclave.fullname" . }}-etcd
        # A pod keeps its name when it is replaced, but not its address.
        - action: replace
          targetLabel: instance
          sourceLabels: [__meta_kubernetes_namespace, __meta_kubernetes_pod_name]
          separator: /
{{- end }}
{{- if $monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "conclave.fullname" . | toYaml }}
  labels: {{- include "conclave.labelsWith" (list . $monitoring.labels) | nindent 4 }}
spec: {{- .Files.Get "files/alerts.yaml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
