{{- $client := ternary "etcd-client" "etcd-client-ssl" (eq (include "conclave.auth" .) "plaintext") -}}
{{- $service := .Values.service | default dict -}}
# For clients: the members that are ready, behind one address.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "conclave.fullname" . | toYaml }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
  {{- with $service.annotations }}
  annotations: {{- include "conclave.yaml" (list . true) | nindent 4 }}
  {{- end }}
spec:
  {{- if ne ($service.type | default "ClusterIP") "ClusterIP" }}
  type: {{ $service.type }}
  {{- end }}
  selector: {{- include "conclave.selector" . | nindent 4 }}
  ports:
    - {name: {{ $client }}, port: 2379, targetPort: etcd-client-ssl}
---
# Resolves every member, even before it is ready: the cluster forms by these names. The
# port names create the SRV records that clients query with --discovery-srv.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "conclave.peers" . }}
  labels: {{- include "conclave.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "conclave.selector" . | nindent 4 }}
  ports:
    - {name: etcd-server-ssl, port: 2380, targetPort: etcd-server-ssl}
    - {name: {{ $client }}, port: 2379, targetPort: etcd-client-ssl}
