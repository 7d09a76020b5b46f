package deploy

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Three pods form a cluster, which grows to five and shrinks again, and again with the
// disks of before.
func TestPodsRoot_scale(t *testing.T) {
	k := newKubelet(t)
	secret := filepath.Join(k.dir, "cluster.secret")
	must(t, k.binary, "cluster-secret", "new", "--out", secret)
	text, err := os.ReadFile(secret)
	k.check(err)
	k.secrets["conclave"] = map[string][]byte{"cluster.secret": text}

	first := upgrade(t, nil)
	k.dns.services = first.services
	var pods []*pod
	for i := range 3 {
		pods = append(pods, k.start(first, i))
	}
	k.await(first, pods...)

	k.secrets["conclave-client"] = map[string][]byte{"client.pem": k.inside(pods[0], issuance(t))}
	scale := func(replicas int, now ...*object) *release {
		return upgrade(t, values{"replicas": replicas, "clientSecret": "conclave-client", "backup": values{"schedules": values{"daily": "15 3 * * *"}}}, now...)
	}
	r := scale(3, first.set)
	for range 2 { // the second takes the place of the first
		if out := k.run(r, "backup", r.crons[0].pod()); !strings.Contains(out, "Snapshot saved at /backup/daily.db") {
			t.Errorf("the backup said %s", out)
		}
	}
	members := func(r *release) string { return k.run(r, "members", r.jobs[0].pod()) }
	client := " --cacert /etc/conclave-client/client.pem --cert /etc/conclave-client/client.pem --key /etc/conclave-client/client.pem "
	k.inside(&pod{space: k.net.hub, root: filepath.Join(k.dir, "backup")}, "--endpoints https://conclave:2379"+client+"put k v")
	for range 2 {
		r = scale(5, r.set)
		if len(r.hooks) > 0 {
			t.Fatal("members are to be removed from a cluster that grows")
		}
		pods = append(pods[:3], k.start(r, 3), k.start(r, 4))
		if out := members(r); strings.Count(out, ", started, ") != 5 {
			t.Fatalf("five pods, and these members:\n%s", out)
		}
		k.await(r, pods...)
		// SRV records name all members, by names that their certificates have.
		out := k.inside(&pod{space: k.net.hub, root: filepath.Join(k.dir, "members")}, "--discovery-srv conclave-peers.default.svc.cluster.local"+client+"endpoint health")
		if strings.Count(string(out), "is healthy") != 5 {
			t.Errorf("healthy by SRV records:\n%s", out)
		}

		r = scale(3, r.set)
		if len(r.hooks) != 1 {
			t.Fatal("no member is removed before its pod goes")
		}
		k.run(r, "remove", r.hooks[0].pod())
		pods[4].delete()
		pods[3].delete()
		if out := members(r); strings.Count(out, ", started, ") != 3 {
			t.Fatalf("three pods, and these members:\n%s", out)
		}
		k.await(r, pods[:3]...)
	}
	if out := k.inside(&pod{space: k.net.hub, root: filepath.Join(k.dir, "members")}, "--endpoints https://conclave.default.svc:2379"+client+"get k"); string(out) != "k\nv\n" {
		t.Errorf("k is %q", out)
	}
}

// issuance returns the command of docs/kubernetes.md that issues the certificate for the chart's Jobs.
func issuance(t *testing.T) string {
	t.Helper()
	return issuanceIn(t, kubernetesPage(t), "client.pem")
}

func kubernetesPage(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", "kubernetes.md"))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// issuanceIn returns the command in a text that writes a certificate to a file.
func issuanceIn(t *testing.T, text, file string) string {
	t.Helper()
	found := regexp.MustCompile(`exec conclave-0 -- conclave (cert issue .*--out -) >` + file).FindStringSubmatch(strings.ReplaceAll(text, "\\\n", " "))
	if found == nil {
		t.Fatalf("no command writes %s:\n%s", file, text)
	}
	return strings.Join(strings.Fields(found[1]), " ")
}
