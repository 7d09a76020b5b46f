package deploy

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// Helm installs the chart in Kubernetes, whose own store is conclave too. The release has autopilot.
// It loses a volume, and changes its size: also from one to three, where the new members are a majority.
func TestKubernetesRoot_helm(t *testing.T) {
	c := startControl(t)
	var manifests []string
	for _, each := range pairs() {
		text, err := renderAs(t, each.name, each.values)
		c.check(err)
		manifests = append(manifests, text)
	}
	for _, example := range examples {
		text, err := render(t, example.values)
		c.check(err)
		manifests = append(manifests, text)
	}
	c.validate(strings.Join(manifests, "\n"))
	chart := c.install(chartDir)
	first := c.dns.pods["conclave-0"]
	c.loseVolume("conclave-1")

	for _, replicas := range []int{5, 1, 3} {
		c.use("helm", "upgrade", "conclave", chart, "--reuse-values", fmt.Sprint("--set=clientSecret=conclave-client,replicas=", replicas), "--wait", "--wait-for-jobs", "--timeout=5m")
		c.awaitMembers(replicas)
		if c.dns.pods["conclave-0"] != first {
			t.Errorf("the first pod was replaced for %d replicas", replicas)
		}
	}
	c.scraped("3")
	c.rollBack(chart)
}

// install installs a chart, stores a client certificate as a Secret, and writes the key k. It returns
// the absolute path of this repository's chart.
func (c *control) install(from string, args ...string) string {
	c.t.Helper()
	if from != chartDir { // charts up to 0.3.0 do not generate it
		must(c.t, c.binary, "cluster-secret", "new", "--out", filepath.Join(c.home, "cluster.secret"))
		c.use("kubectl", "create", "secret", "generic", "conclave", "--from-file=cluster.secret")
	}
	from, err := filepath.Abs(from)
	c.check(err)
	c.use("helm", append([]string{"install", "conclave", from, "--wait", "--timeout=3m"}, args...)...)
	c.write("client.pem", string(c.inside(c.dns.pods["conclave-0"], issuance(c.t))))
	c.use("kubectl", "create", "secret", "generic", "conclave-client", "--from-file=client.pem")
	c.client("conclave-0", "put k v")
	chart, err := filepath.Abs(chartDir)
	c.check(err)
	return chart
}

// uninstall removes the release, and waits until its pods have stopped.
func (c *control) uninstall() {
	c.t.Helper()
	c.use("helm", "uninstall", "conclave")
	c.until("the deletion of all pods", func() error {
		if len(c.runs) > 0 {
			return errors.New("some are running")
		}
		return nil
	})
}

// client runs a client command in a member's pod.
func (c *control) client(name, command string) string {
	c.t.Helper()
	pem, err := os.ReadFile(filepath.Join(c.home, "client.pem"))
	c.check(err)
	p := c.dns.pods[name]
	c.check(os.WriteFile(filepath.Join(p.root, "client.pem"), pem, 0o644))
	return string(c.inside(p, "--endpoints https://localhost:2379 --cacert /client.pem --cert /client.pem --key /client.pem "+command))
}

// awaitMembers waits until the members are exactly the first n pods, and checks that all vote and
// have the key k. It returns their IDs by name.
func (c *control) awaitMembers(n int) map[string]string {
	c.t.Helper()
	ids := map[string]string{}
	c.until("the members", func() error {
		for i := range n {
			if p := c.dns.pods[fmt.Sprint("conclave-", i)]; p == nil || !p.ready.Load() {
				return fmt.Errorf("pod %d is not ready", i)
			}
		}
		list := c.client("conclave-0", "member list")
		for i := range n {
			found := regexp.MustCompile(fmt.Sprintf(`(?m)^(\w+), started, (conclave-%d), .*, false$`, i)).FindStringSubmatch(list)
			if found == nil || strings.Count(list, "\n") != n {
				return fmt.Errorf("want %d voters, have:\n%s", n, list)
			}
			ids[found[2]] = found[1]
		}
		return nil
	})
	for name := range ids {
		if out := c.client(name, "get k"); out != "k\nv\n" {
			c.t.Errorf("%s has %q", name, out)
		}
	}
	return ids
}

// loseVolume deletes one of three pods and its volume, as docs/kubernetes.md says, and waits for its member.
func (c *control) loseVolume(name string) {
	c.t.Helper()
	before, began := c.awaitMembers(3), time.Now()
	c.use("kubectl", "delete", "pvc", "data-"+name, "--wait=false")
	c.use("kubectl", "delete", "pod", name)
	for member, id := range c.awaitMembers(3) {
		if (id != before[member]) != (member == name) {
			c.t.Errorf("%s has lost its volume, and the ID of %s went from %s to %s", name, member, before[member], id)
		}
	}
	c.t.Logf("%s votes again %s after the deletion of its volume", name, time.Since(began).Round(time.Second))
}

// rollBack starts from revision 4 with three members. Revision 3 has one member, and revision 1
// has three and no clientSecret.
func (c *control) rollBack(chart string) {
	c.t.Helper()
	wait := []string{"--wait", "--wait-for-jobs", "--timeout=5m"}
	c.use("helm", append([]string{"rollback", "conclave", "3"}, wait...)...)
	c.awaitMembers(1)
	c.use("helm", append([]string{"rollback", "conclave", "2"}, wait...)...)
	if out, err := c.try("helm", "rollback", "conclave", "1"); err == nil || !strings.Contains(out, "check-rollback") {
		c.t.Fatalf("a rollback that cannot remove two of five members: %v\n%s", err, out)
	}
	c.awaitMembers(5)
	c.use("helm", append([]string{"rollback", "conclave", "4"}, wait...)...)
	c.awaitMembers(3)
	c.use("helm", append([]string{"rollback", "conclave", "1"}, wait...)...)
	for _, strategy := range []string{"OnDelete", "RollingUpdate"} {
		c.use("helm", "upgrade", "conclave", chart, "--reuse-values", "--set=updateStrategy="+strategy)
	}
	c.awaitMembers(3)
}
