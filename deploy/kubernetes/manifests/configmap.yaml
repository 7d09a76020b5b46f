# Made from the Helm chart by `make manifests`.
# Kept out of the StatefulSet, so that scaling does not restart any member.
apiVersion: v1
kind: ConfigMap
metadata:
  name: conclave
  labels:
    app.kubernetes.io/name: conclave
    app.kubernetes.io/instance: conclave
    app.kubernetes.io/version: "0.9.0"
  annotations:
    checksum/pod: 87348c849e2abdd951da10031cbf260c8b50788bef2ea4d34857bf8f9fe57007 # tells the next upgrade whether it restarts pods
data:
  # Members with autopilot read the size, and others read the list.
  cluster-size: "3"
  initial-cluster: conclave-0=https://conclave-0.conclave-peers.default.svc.cluster.local:2380,conclave-1=https://conclave-1.conclave-peers.default.svc.cluster.local:2380,conclave-2=https://conclave-2.conclave-peers.default.svc.cluster.local:2380
  # Only pods that were created with the chart's restore.from read these. They can outlive that value.
  restore-from: ""
  restore-to: ""
  restore-incarnation: ""
  restore-cas: ""
  restore-copy: "false"
  restore-key-file: ""
