package pki

import (
	"crypto/x509"
	"errors"
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

func TestCheckRenewable(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	m, dirs := w.formCluster(2)
	revoked := issueOffline(t, m[0], "alice", 0)
	deleted := issueOffline(t, m[0], "bob", 0)
	valid := issueOffline(t, m[0], "carol", 0)
	w.join(m[0])
	must(t, CheckRenewable(dirs[1], revoked))
	unreported := issueOffline(t, m[0], "alice", 0)
	revoke(t, m[0], &pb.RevokeRequest{User: "alice"})
	w.join(m[1])
	later := issueOffline(t, m[1], "alice", 0)
	w.join(m[1])
	w.deleteUser("bob")
	w.join(m[1])

	restored := t.TempDir()
	recovered := t.TempDir()
	must(t, errors.Join(Seed(restored, 3, w.log.view), Inherit(dirs[1], recovered, 3)))
	for name, dir := range map[string]string{"another member": dirs[1], "restored": restored, "recovered": recovered} {
		for what, cert := range map[string]*x509.Certificate{"revoked": revoked, "deleted": deleted, "unreported": unreported} {
			if err := CheckRenewable(dir, cert); !errors.Is(err, certificate.ErrRevoked) {
				t.Errorf("%s, %s: %v", name, what, err)
			}
		}
		must(t, errors.Join(CheckRenewable(dir, valid), CheckRenewable(dir, later)))
	}
}
