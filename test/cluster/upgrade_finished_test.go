//go:build interop

package cluster_test

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/test/testproc"
)

// The commands of "Roll back" in docs/upgrade.md return a cluster to the latest release after the upgrade was finished.
func TestReleased_backAfterFinish(t *testing.T) {
	t.Parallel()
	old := released.Latest.Binary(t)
	g := newGroup(t, 3, true)
	g.Program = old
	g.Launch()
	g.AwaitReady()
	first := g.Members[0]
	first.Retry("", conclave, "cert", "issue", "mallory", "--out", ".")

	g.Program = conclave
	for _, m := range g.Members {
		m.Proc.Stop()
		m.Launch()
		m.AwaitReady()
	}

	first.Retry("OK", conclave, "put", "flag", "saved")
	awaitUpgradedMembers(first)
	first.Run(conclave, "snapshot", "save", "before-finish.db")
	first.Retry("is active", conclave, "upgrade", "finish")
	first.Retry("revoked", conclave, "cert", "revoke", "--user", "mallory")
	lost, err := first.Client().Put(t.Context(), "flag", "lost")
	if err != nil {
		t.Fatal(err)
	}

	writeFile(t, filepath.Join(g.Dir, "crl.pem"), first.Run(conclave, "cert", "crl"))
	for _, m := range g.Members {
		m.Proc.Stop()
	}
	for _, m := range g.Members {
		testproc.Run(t, g.Dir, "sh", "-exc", rollbackScript(t, m))
	}

	g.Program = old
	g.Launch("--initial-cluster-state", "existing")
	g.AwaitReady() // with the certificate from before the upgrade

	first.Retry("saved", old, "get", "flag")
	first.Retry("OK", old, "put", "flag", "current")
	if _, err := first.Client().Get(t.Context(), "flag", clientv3.WithRev(lost.Header.Revision)); !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("a client that saw the lost write is not told to read again: %v", err)
	}
	out, err := testproc.Try(g.Dir, "", conclave, "--endpoints", first.ClientURL(),
		"--cacert", "ca.pem", "--cert", "mallory.pem", "--key", "mallory-key.pem", "get", "flag")
	if err == nil {
		t.Errorf("the revoked certificate is accepted: %s", out)
	}
}

// rollbackScript returns the code blocks of "Roll back" with the paths and addresses of a member.
func rollbackScript(t *testing.T, m *member) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/upgrade.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Roll back\n")
	section, _, _ = strings.Cut(section, "\n## ")

	var script strings.Builder
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		script.WriteString(block[1])
	}

	return strings.NewReplacer(
		"conclave reset", conclave+" reset "+strings.Join(m.Flags(), " "),
		"old/conclave", released.Latest.Binary(t),
		"/var/lib/conclave", m.DataDir,
		"--name m1", "--name "+m.Name,
		"m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380,m3=https://10.0.0.3:2380", m.Cluster.InitialCluster(),
		"https://10.0.0.1:2380", m.PeerURL(),
	).Replace(script.String())
}
