{{- /* A parent chart's template: what its application is told, by the helpers in docs/kubernetes.md. */}}
{{- $etcd := .Subcharts.etcd }}
apiVersion: v1
kind: ConfigMap
metadata: {name: shop}
data:
  {{- range list "url" "user" "passwordSecret" "passwordKey" "tlsSecret" }}
  {{ . }}: {{ include (print "conclave." .) $etcd }}
  {{- end }}
