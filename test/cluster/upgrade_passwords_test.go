//go:build interop

package cluster_test

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/test/testproc"
)

// Version 0.6.0 stored the empty password for a change that had none, or only a hash.
func TestReleased_doctorNamesEmptyPasswords(t *testing.T) {
	t.Parallel()
	r := released.Named("0.6.0")
	r.SkipUnlessSelected(t)
	g := newGroup(t, 1, false)
	g.Program = r.Binary(t)
	g.Launch("--bcrypt-cost=4")
	g.AwaitReady()

	m := g.Members[0]
	for _, user := range []string{"root", "blank", "hashed"} {
		m.Run(conclave, "user", "add", user+":secret")
	}
	users := pb.NewAuthClient(m.Client().ActiveConnection())
	for _, change := range []*pb.AuthUserChangePasswordRequest{{Name: "blank"}, {Name: "hashed", HashedPassword: "aGFzaA=="}} {
		_, err := users.UserChangePassword(testContext(t), change)
		testkit.Must(t, err)
	}
	m.Run(conclave, "auth", "enable")

	const asRoot = "--user=root:secret"
	m.Retry("not checked: it requires a member that is newer", conclave, asRoot, "doctor")

	m.Proc.Stop()
	g.Program = conclave
	g.Launch("--bcrypt-cost=4")
	m.Retry("Healthy", conclave, asRoot, "status")
	out, err := m.Ctl(conclave, asRoot, "doctor", "--command-timeout=30s")
	if err == nil {
		t.Error("doctor passed")
	}
	wantContains(t, "doctor", out, `user "blank" has an empty password`, `user "hashed" has an empty password`)

	for _, user := range []string{"blank", "hashed"} {
		_, err := testproc.Try(g.Dir, "new\n", conclave, "--endpoints", m.ClientURL(), asRoot, "user", "passwd", "--interactive=false", "--", user)
		testkit.Must(t, err)
	}
	m.Retry("ok       empty-passwords", conclave, asRoot, "doctor")
}
