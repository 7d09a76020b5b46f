#!/bin/bash
# volumes.sh COUNT [CLASS]: creates local PersistentVolumes. Each is bound only once, so a new claim is empty.
set -euo pipefail

class=${2:-}
for i in $(seq -f "$class%g" "$1"); do
	mkdir "/var/lib/volumes/$i"
	cat <<EOF
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: local-$i}
spec:
  storageClassName: "$class"
  capacity: {storage: 30Gi}
  accessModes: [ReadWriteOnce]
  local: {path: /var/lib/volumes/$i}
  nodeAffinity:
    required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}
EOF
done | kubectl create -f -
