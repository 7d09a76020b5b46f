package kubelet

import (
	"fmt"
	"strings"
)

// unusualValuesYAML has values that no other scenario sets. The IDs are such as OpenShift assigns, and names that look like
// numbers find templates that do not quote them. Package deploy renders and validates every pair of values.
const unusualValuesYAML = `
replicas: 1
clusterDomain: k8s.example
clusterSecret: "100"
certHosts: [lb.example, 192.0.2.1]
platformAssignsUser: true
podSecurityContext: {runAsUser: 1000680000, runAsGroup: 0, fsGroup: 1000680000}
serviceAccount: {create: true}
serviceAccountLogin: true
auth: {enabled: true, user: "101", prefix: "/a: b", prune: true}
jobs: {resources: {requests: {cpu: 100m}, limits: {memory: 128Mi}}}
backup:
  to: s3://backups/conclave?region=test&endpoint=%s
  credentialsSource: container
  schedules: {daily: 15 3 29 2 *}
extraEnv:
  - {name: AWS_CONTAINER_CREDENTIALS_FULL_URI, value: "%[1]s/credentials"}
  - {name: SSL_CERT_FILE, value: /etc/store/store.crt}
extraVolumes: [{name: store, secret: {secretName: store-ca}}]
extraVolumeMounts: [{name: store, mountPath: /etc/store}]
`

// With unusual values and the longest name, the member reaches the object store, and all Jobs and hooks succeed.
func unusualValues(r *release) {
	name := strings.Repeat("long", 13)
	r.WriteFile("values.yaml", fmt.Sprintf(unusualValuesYAML, r.serveBucket()))
	r.Run("conclave cluster-secret new --out cluster.secret; kubectl create secret generic 100 --from-file=cluster.secret")
	r.Run("helm install " + name + " " + chart + " -f values.yaml" + smallResourceFlags + waitFlags)
	r.runBackup()
	r.Until(timeout, "kubectl exec "+name+"-0 -- conclave status | grep 'Backup: *restorable'")

	r.Run("helm upgrade " + name + " " + chart + " --reuse-values --set auth.user=root,auth.prefix=" + waitFlags)
	users := "kubectl exec " + name + "-0 -- conclave user list"
	r.expect(users, "root")
	r.Run("helm rollback " + name + " 1" + waitFlags)
	r.expect(users, "101\nroot")
}

// With too few nodes, a required spread strands only one pod, and can be undone. So can the Service's type.
func requiredSpread(r *release) {
	r.install(smallResourceFlags + "--set service.type=NodePort")
	r.writeDuring(r.connect(1), func() {
		r.Run(r.docBlock("--reuse-values --set spread=required"))
		r.Until(timeout, "kubectl get pod conclave-2 -o jsonpath={.status.conditions} | grep anti-affinity")
		r.Run(r.client("put k v"))

		r.upgrade("--set spread=preferred,service.type=ClusterIP")
		r.awaitMembers(3)
	})
	r.expect("kubectl get service conclave -o jsonpath={.spec.type}", "ClusterIP")
}
