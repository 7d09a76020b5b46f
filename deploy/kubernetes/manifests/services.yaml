# Made from the Helm chart by `make manifests`.
# For clients: the members that are ready, behind one address.
apiVersion: v1
kind: Service
metadata:
  name: conclave
  labels:
    app.kubernetes.io/name: conclave
    app.kubernetes.io/instance: conclave
    app.kubernetes.io/version: "0.9.0"
spec:
  selector:
    app.kubernetes.io/name: conclave
    app.kubernetes.io/instance: conclave
  ports:
    - {name: etcd-client-ssl, port: 2379, targetPort: etcd-client-ssl}
---
# Resolves every member, even before it is ready: the cluster forms by these names. The
# port names create the SRV records that clients query with --discovery-srv.
apiVersion: v1
kind: Service
metadata:
  name: conclave-peers
  labels:
    app.kubernetes.io/name: conclave
    app.kubernetes.io/instance: conclave
    app.kubernetes.io/version: "0.9.0"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: conclave
    app.kubernetes.io/instance: conclave
  ports:
    - {name: etcd-server-ssl, port: 2380, targetPort: etcd-server-ssl}
    - {name: etcd-client-ssl, port: 2379, targetPort: etcd-client-ssl}
