package kubelet

import (
	"flag"
	"fmt"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/test/overload"
	"github.com/conclave-kv/conclave/test/testproc"
)

var upgrades = flag.Int("upgrades", 5, "number of upgrades without a DNS cache, and again with one")

// These scenarios depend on timing, so they run one at a time.
func TestLoad(t *testing.T) {
	n := startCluster(t)
	t.Run("rollouts", func(t *testing.T) { rollouts(n.newRelease(t)) })
	t.Run("overload", func(t *testing.T) { overloadPods(n.newRelease(t)) })
}

// While all pods are replaced, none of nine clients waits for three seconds.
func rollouts(r *release) {
	r.install("")
	members := r.awaitMembers(3)
	clients := r.connect(9)

	for i := range 2 * *upgrades {
		if i == *upgrades {
			r.cacheDNS()
			r.t.Log("DNS responses are now cached for 30 seconds")
		}

		longest := r.writeDuring(clients, func() {
			r.upgrade(fmt.Sprint("--set podAnnotations.rollout=", i))
			r.expect("kubectl get pods -o jsonpath={..annotations.rollout}", fmt.Sprint(i, i, i))
		})
		if longest >= 3*time.Second {
			r.t.Errorf("during upgrade %d, a client waited for %v", i+1, longest)
			r.logPods()
		}
		r.expectNoRestarts()
	}

	r.Until(timeout, "kubectl exec conclave-0 -- conclave status")
	r.expectMembers(members)
}

// Every load of package overload runs once against pods with 512 MiB. Neither the kernel nor the kubelet kills one.
func overloadPods(r *release) {
	if strings.Contains(r.Run("stat --file-system --format=%T /var/lib/volumes"), "tmpfs") {
		r.t.Fatal("the members' files would count as memory: set TMPDIR to a folder on a disk")
	}

	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1500 << 20)) // bounds the clients' garbage
	r.install("--set resources.limits.memory=512Mi")
	target := overload.Target{
		TLS:     r.clientTLS,
		Command: func(args ...string) { r.Run(r.client(strings.Join(args, " "))) },
	}
	for addr := range strings.FieldsSeq(r.Run("kubectl get pod conclave-{0..2} -o jsonpath={..podIP}")) {
		urls := testproc.URLs{ClientURL: "https://" + addr + ":2379", MetricsURL: "http://" + addr + ":2381"}
		target.Members = append(target.Members, urls)
	}

	result := overload.Run(r.t.Context(), r.t, target, overload.Options{Seed: 1, DataMB: 100})
	for _, row := range result.Rows() {
		r.t.Logf("%s: %v", row.Title, row.Count)
	}
	for _, problem := range result.Problems() {
		r.t.Error(problem)
	}
	r.expectNoRestarts()
}
