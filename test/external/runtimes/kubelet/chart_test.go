package kubelet

import (
	"fmt"
	"strings"
	"testing"
)

// The scenarios mostly wait, so they run side by side.
func TestChart(t *testing.T) {
	n := startCluster(t)
	running := make(chan struct{}, 4) // as many as fit on two cores, whatever -parallel is

	for name, scenario := range map[string]func(*release){
		"lifeCycle":         lifeCycle,
		"withoutAutopilot":  withoutAutopilot,
		"growVolumes":       growVolumes,
		"requiredSpread":    requiredSpread,
		"optIn":             optIn,
		"ownCertificates":   ownCertificates,
		"fromLastRelease":   fromLastRelease,
		"restoreFromVolume": restoreFromVolume,
		"restoreFromS3":     restoreFromS3,
		"dependency":        dependency,
		"plaintext":         plaintext,
		"rendered":          rendered,
		"unusualValues":     unusualValues,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			running <- struct{}{}
			t.Cleanup(func() { <-running })
			scenario(n.newRelease(t))
		})
	}
}

// A release loses a volume, and changes its size: also from one to three, where the new members are a majority.
func lifeCycle(r *release) {
	r.install(smallResourceFlags)
	r.Until(timeout, "kubectl exec conclave-0 -- conclave status")
	const identify = "kubectl get pod conclave-0 -o jsonpath={.metadata.uid}"
	firstPodUID := r.Run(identify)
	r.loseVolume("conclave-1")

	r.Run(r.docBlock("--set replicas=5"))
	r.awaitMembers(5)
	r.awaitJobs()
	for _, replicas := range []int{1, 3} {
		r.upgrade(fmt.Sprint("--set replicas=", replicas))
		r.awaitMembers(replicas)
	}
	r.expect(identify, firstPodUID)
	rollBack(r)

	members := r.awaitMembers(3)
	r.Run(r.docBlock("updateStrategy=OnDelete"))
	r.Run("kubectl rollout status statefulset/conclave")
	r.expectMembers(members)
}

// rollBack needs four revisions, with 3, 5, 1 and 3 members. The first has no clientSecret.
func rollBack(r *release) {
	r.Run("helm rollback conclave 3" + waitFlags)
	r.awaitMembers(1)
	r.Run("helm rollback conclave 2" + waitFlags)
	r.expectFailure("helm rollback conclave 1", "check-rollback") // it could not remove two members
	r.awaitMembers(5)
	r.Run("helm rollback conclave 4" + waitFlags)
	r.awaitMembers(3)
	r.Run("helm rollback conclave 1" + waitFlags)
}

func (r *release) awaitJobs() {
	r.t.Helper()
	r.Until(timeout, `kubectl get jobs -o json | jq -e 'all(.items[]; .status.succeeded == 1)'`)
}

// The cluster grows and shrinks twice, the second time with the volumes of removed members. Clients find the members
// by SRV records, and Prometheus by the sample configuration.
func withoutAutopilot(r *release) {
	r.install(smallResourceFlags + "--set autopilot=false")
	clientSecret := r.createClientSecret()
	for range 2 {
		r.upgrade(clientSecret + "--set replicas=5")
		r.awaitMembers(5)
		clients := r.connect(3)
		r.expect(r.admin+conclave+`--discovery-srv conclave-peers.$NAMESPACE.svc.cluster.local endpoint health 2>&1 |
			grep -c 'is healthy'`, "5")
		r.writeDuring(clients, func() { r.upgrade("--set replicas=3") })
		r.awaitMembers(3)
	}

	r.Run(`cp deploy/monitoring/alerts.yaml .
		sed 's/role: pod/{&, kubeconfig_file: kubeconfig}/' deploy/monitoring/prometheus-kubernetes.yaml >prometheus.yml`)
	r.Daemon("prometheus", "prometheus --web.listen-address=127.0.0.1:9090")
	r.Until(timeout, `curl -fsS 127.0.0.1:9090/api/v1/query --data-urlencode \
		"query=sum(etcd_server_has_leader{job='conclave', instance=~'$NAMESPACE/conclave-[0-9]'})" | grep '"3"]'`)
}

// backupsToClaim are the values for backups to the claim of testdata/backup-claim.yaml.
const backupsToClaim = `{
  backup: {to: /backups/conclave},
  extraVolumes: [{name: backups, persistentVolumeClaim: {claimName: backups}}],
  extraVolumeMounts: [{name: backups, mountPath: /backups}] }`

// A release without autopilot stays so until the user opts in. It is then reinstalled over its volumes, has no node for
// one pod for a while, and is restored after the loss of all members' volumes.
func optIn(r *release) {
	const values = smallResourceFlags + "-f backups.yaml --set nodeSelector.pool=opt-in,image.repository=localhost/conclave "
	r.WriteFile("backups.yaml", backupsToClaim)
	r.Run("kubectl label node node pool=opt-in; kubectl create -f " + testdata + "backup-claim.yaml")
	r.install(values + "--set autopilot=false")
	members := r.awaitMembers(3)

	helm := func(command string, autopilot bool) {
		r.t.Helper()
		notes := r.Run("helm " + command + " conclave " + chart + waitFlags + values)
		if strings.Contains(notes, "Autopilot is on") != autopilot {
			r.t.Fatalf("after helm %s, autopilot should be %t:\n%s", command, autopilot, notes)
		}
	}

	helm("upgrade --reuse-values", false)
	helm("upgrade --reset-values", false)
	helm("upgrade --reuse-values --set autopilot=true", true)
	helm("upgrade --reset-values", true)
	r.expectMembers(members)

	r.uninstall("conclave")
	helm("install --set extraArgs={--replace-dead-after=30s}", true)
	r.expectMembers(members)

	r.Run("kubectl label node node pool-; kubectl delete pod conclave-2")
	r.Until(timeout, r.client("member list >members; ! grep conclave-2 members"))
	r.Run("kubectl label node node pool=opt-in")
	r.awaitMembers(3)

	r.Run(r.client("snapshot take"))
	r.uninstall("conclave")
	r.Run("kubectl delete pvc data-conclave-{0..2}")
	helm("install --set restore.from=/backups/conclave,restore.cas=keep", true)
	r.loseVolume("conclave-0") // it rejoins, and does not restore again
}

// Autopilot works with the user's own certificates.
func ownCertificates(r *release) {
	r.Run(`names=$(echo DNS:conclave{,-{0..2}.conclave-peers}.$NAMESPACE.svc.cluster.local | tr ' ' ,)
		openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=member -addext subjectAltName=$names -keyout key -out cert
		kubectl create secret generic conclave --from-file=cert --from-file=key
		cat cert key >admin.pem`)
	r.WriteFile("values.yaml", `extraArgs:
- --cluster-secret-file=
- --server-cert-hosts=
- --cert-file=/etc/conclave/cert
- --key-file=/etc/conclave/key
- --trusted-ca-file=/etc/conclave/cert
- --peer-cert-file=/etc/conclave/cert
- --peer-key-file=/etc/conclave/key
- --peer-trusted-ca-file=/etc/conclave/cert`)
	r.Run("helm install conclave " + chart + " -f values.yaml" + smallResourceFlags + waitFlags)
	r.Until(timeout, r.client("put k v"))
	r.loseVolume("conclave-1")
}
