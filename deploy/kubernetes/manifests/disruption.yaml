# Made from the Helm chart by `make manifests`.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: conclave
  labels:
    app.kubernetes.io/name: conclave
    app.kubernetes.io/instance: conclave
    app.kubernetes.io/version: "0.9.0"
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: conclave
      app.kubernetes.io/instance: conclave
