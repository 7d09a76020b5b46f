# Made from the Helm chart by `make manifests`.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: conclave
  labels:
    app.kubernetes.io/name: conclave
    app.kubernetes.io/instance: conclave
    app.kubernetes.io/version: "0.9.0"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: conclave
      app.kubernetes.io/instance: conclave
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: etcd-server-ssl}]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: conclave
              app.kubernetes.io/instance: conclave
    - ports: [{port: etcd-client-ssl}]
    # The chart's own Jobs are always allowed.
    - ports: [{port: etcd-client-ssl}, {port: metrics}]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/instance: conclave
            matchExpressions:
              - {key: app.kubernetes.io/name, operator: In, values: [conclave-members, conclave-backup]}
    - ports: [{port: metrics}]
      from:
        - namespaceSelector: {}
