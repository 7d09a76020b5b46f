package pki

import (
	"slices"
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/vault"
)

// restoreOn restores the ledger on the given hosts, as members 11, 12 and so on. None has joined yet.
func (w *testEnv) restoreOn(hosts ...*Renewer) (members []*Renewer) {
	w.t.Helper()
	w.log = newFakeLog(w.t, w.log.applied...)
	w.log.leader = 11
	w.members = map[uint64]bool{}
	table := new(pb.ClusterMembers)
	for i, host := range hosts {
		o := w.options(uint64(11+i), w.t.TempDir())
		o.Secret = nil
		o.HostKeyFile = host.o.HostKeyFile
		o.Members = func() *pb.ClusterMembers { return table }
		table.Members = append(table.Members, &pb.ClusterMember{Id: o.Member})
		w.members[o.Member] = true
		must(w.t, Seed(o.DataDir, o.Member, w.log.view))
		members = append(members, w.run(o))
	}
	return members
}

// wantOpens checks for each host whether its host key decrypts the CA keys.
func (w *testEnv) wantOpens(when string, hosts []*Renewer, want ...bool) {
	w.t.Helper()
	var got []bool
	for _, r := range hosts {
		_, err := vault.Keychain{Host: r.host.Load()}.Open(w.log.view.Trust())
		got = append(got, err == nil)
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("%s: the host keys open the vault: %v, want %v", when, got, want)
	}
}

func TestHostKey_keptAfterARestore(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	hosts := w.startHosts(3)
	m := w.restoreOn(hosts[:2]...)
	w.join(m[0])
	w.wantOpens("one member has started", hosts, true, true, true)

	before := w.log.proposals
	if w.settle(m[0]); w.log.proposals != before {
		t.Error("the leader reseals the vault repeatedly")
	}

	w.join(m[1])
	w.settle(m...)
	w.wantOpens("both have started", hosts, true, true, false)
}

func TestHostKey_ofAFormerHostOpensNoNewKeys(t *testing.T) {
	t.Parallel()
	w := newTestEnv(t)
	hosts := w.startHosts(3)
	m := w.restoreOn(hosts[:2]...)
	w.join(m[0])
	if _, err := m[0].Issuer().RotateCA(t.Context(), &pb.RotateCARequest{}); err != nil {
		t.Fatal(err)
	}
	w.settle(m[0])
	w.wantOpens("after a rotation", hosts, true, false, false)
}

func TestHostKey_shownWhenItOpensTheVault(t *testing.T) {
	w := newTestEnv(t)
	leader := w.startHosts(1)[0]
	w.join(w.run(w.hostOptions(2, t.TempDir())))
	keyInStatus := func() bool {
		return slices.ContainsFunc(leader.trustStatus(w.log.view).GetMembers(), func(m *pb.MemberTrust) bool {
			return m.GetId() == 2 && m.GetHostKey()
		})
	}

	if keyInStatus() {
		t.Error("the host key is shown before the vault was resealed")
	}
	if w.settle(leader); !keyInStatus() {
		t.Error("the host key is not shown")
	}
}
