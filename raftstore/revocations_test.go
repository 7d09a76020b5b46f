package raftstore

import (
	"sync"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

type revokingMachine struct{ gatedMachine }

func (*revokingMachine) MayRevoke(command []byte) bool { return string(command) == "revoke" }

// A follower may acknowledge a revocation that the leader has not applied yet.
func TestRevokedAfter_countsUnappliedEntries(t *testing.T) {
	m := &revokingMachine{}
	n := openSingleNode(t, t.TempDir(), m)
	term := awaitLeadership(t, n)

	checkedAt := n.Applied()
	propose(t, n, term, "put")
	if n.RevokedAfter(checkedAt) {
		t.Fatal("an ordinary entry counts as a revocation")
	}

	var proposer sync.WaitGroup
	defer proposer.Wait()
	m.gate.Lock()
	defer m.gate.Unlock()
	proposer.Go(func() { _ = n.Propose(t.Context(), term, []byte("revoke")) })
	testkit.Until(t, "the entry is committed", func() bool { return n.CommitIndex() > n.Applied() })

	if !n.RevokedAfter(n.Applied()) {
		t.Error("a revocation that is not applied does not count")
	}
	if n.RevokedAfter(n.LastIndex()) {
		t.Error("a revocation counts as later than itself")
	}
}

func TestRevokedAfter_survivesARestart(t *testing.T) {
	dir := t.TempDir()
	n := openSingleNode(t, dir, &revokingMachine{})
	term := awaitLeadership(t, n)
	checkedAt := n.Applied()
	propose(t, n, term, "revoke")
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}

	if !openSingleNode(t, dir, &revokingMachine{}).RevokedAfter(checkedAt) {
		t.Error("the restarted member has forgotten the revocation")
	}
}
