//go:build interop

package cluster_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// etcdctl copies keys to a cluster with a certificate that expires every few seconds and is renewed in time.
// etcdctl exits on the first failed request, so none may fail.
func TestRenewed_etcdctlUnderLoad(t *testing.T) {
	t.Parallel()
	g := start(t, 1, true)
	m := g.Members[0]
	admin := g.Certificate()
	m.Run(conclave, "user", "add", "app", "--no-password", "--role", "root")
	m.Run(conclave, "cert", "issue", "--profile", "client", "--cn", "app", "--lifetime", "9s", "--out", "app")
	ca := filepath.Join(admin, "ca.pem")
	renewal := launch(t, "renewal", g.Dir, conclave, "--endpoints", m.ClientURL(), "cert", "renew", "app/app.pem", "--daemon")
	mirror := launch(t, "mirror", g.Dir, toolPath(t, "etcdctl"), "--endpoints", m.ClientURL(),
		"--cacert", ca, "--cert", filepath.Join(admin, "admin.pem"), "--key", filepath.Join(admin, "admin-key.pem"),
		"make-mirror", "--prefix", "from/", "--dest-prefix", "to/", "--dest-insecure-transport=false",
		"--dest-cacert", ca, "--dest-cert", "app/app.pem", "--dest-key", "app/app-key.pem", m.ClientURL())

	client := m.Client()
	keys := 0
	const renewals = 4
	for until := time.Now().Add(2 * time.Minute); strings.Count(renewal.Output(), "renewed app/app.pem") < renewals; keys++ {
		if !mirror.Running() || !renewal.Running() || time.Now().After(until) {
			t.Fatalf("after %d keys: %s\n%s", keys, tail(mirror.Output(), 3), tail(renewal.Output(), 5))
		}
		if _, err := client.Put(t.Context(), fmt.Sprintf("from/%06d", keys), ""); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * heavyLoadPause)
	}
	testkit.UntilNoError(t, serveTimeout, "all keys to be copied", func() error {
		resp, err := client.Get(t.Context(), "to/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err == nil && resp.Count != int64(keys) {
			err = fmt.Errorf("%d of %d", resp.Count, keys)
		}
		return err
	})
}
