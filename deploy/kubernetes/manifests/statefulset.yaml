# Made from the Helm chart by `make manifests`.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: conclave
  labels:
    app.kubernetes.io/name: conclave
    app.kubernetes.io/instance: conclave
    app.kubernetes.io/version: "0.9.0"
  annotations:
    checksum/pod: 87348c849e2abdd951da10031cbf260c8b50788bef2ea4d34857bf8f9fe57007 # tells the next upgrade whether it restarts pods
spec:
  replicas: 3
  serviceName: conclave-peers
  podManagementPolicy: Parallel # the initial members wait for each other
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {partition: 0}
  selector:
    matchLabels:
      app.kubernetes.io/name: conclave
      app.kubernetes.io/instance: conclave
  template:
    metadata:
      labels:
        app.kubernetes.io/name: conclave
        app.kubernetes.io/instance: conclave
        app.kubernetes.io/version: "0.9.0"
      annotations:
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: conclave-tmp
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              app.kubernetes.io/instance: conclave
              app.kubernetes.io/name: conclave
          maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
        - labelSelector:
            matchLabels:
              app.kubernetes.io/instance: conclave
              app.kubernetes.io/name: conclave
          maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: conclave
          image: "localhost/conclave:0.9.0"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          args:
            - --name=$(POD_NAME)
            - --data-dir=/var/lib/conclave/data
            - --cluster-secret-file=/etc/conclave/cluster.secret
            - --initial-cluster=$(INITIAL_CLUSTER)
            - --initial-cluster-state=auto
            - --initial-advertise-peer-urls=https://$(POD_NAME).conclave-peers.default.svc.cluster.local:2380
            - --listen-client-urls=https://0.0.0.0:2379
            - --advertise-client-urls=https://$(POD_NAME).conclave-peers.default.svc.cluster.local:2379
            - --listen-metrics-urls=http://0.0.0.0:2381
            - "--server-cert-hosts=conclave,conclave.default,conclave.default.svc,conclave.default.svc.cluster.local,conclave-peers.default.svc.cluster.local"
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: INITIAL_CLUSTER
              valueFrom: {configMapKeyRef: {name: conclave, key: initial-cluster}}
            - name: KUBERNETES_NODE_NAME # for conclave status
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            # A deleted pod serves until the Service has dropped it.
            - name: CONCLAVE_SHUTDOWN_DELAY
              value: 5s
          ports:
            - {name: etcd-client-ssl, containerPort: 2379}
            - {name: etcd-server-ssl, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # A member responds once it has joined, which may wait for the other members or for a snapshot.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 2147483647 # a standby waits indefinitely, and a large restore takes hours
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests:
              cpu: 250m
              memory: 512Mi
          volumeMounts:
            - {name: data, mountPath: /var/lib/conclave}
            - {name: secret, mountPath: /etc/conclave, readOnly: true}
            - {name: conclave-tmp, mountPath: /tmp}
      volumes:
        - name: secret
          secret:
            secretName: "conclave"
            defaultMode: 0440
        - name: conclave-tmp
          emptyDir: {} # on the node's disk, so that a dry run of a restore cannot fill the member's volume
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi
