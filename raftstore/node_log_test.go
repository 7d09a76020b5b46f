package raftstore

import (
	"context"
	"errors"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// A member that cannot write its log reports that, and acknowledges nothing.
func TestNode_logWriteFails(t *testing.T) {
	disk := newSimDisk(1)
	fatal := make(chan error, 1)
	n := openSingleNode(t, t.TempDir(), &toyMachine{}, func(cfg *Config) {
		cfg.logs, cfg.Fatal = openSim(t, disk), func(err error) { fatal <- err }
	})
	term := awaitLeadership(t, n)

	disk.failNext()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if err := n.Propose(ctx, term, []byte("x")); err == nil {
		t.Fatal("acknowledged without a log")
	}
	select {
	case <-fatal:
	case <-ctx.Done():
		t.Fatal("the failure was not reported")
	}
}

// The largest accepted entry can be read again after a restart. The log would also write a
// larger one, but could not read it.
func TestNode_largestEntry(t *testing.T) {
	testkit.SkipIfShort(t, "moves hundreds of MiB, which the race detector makes slow")
	dir := t.TempDir()
	machine := &toyMachine{}
	n := openSingleNode(t, dir, machine)
	term := awaitLeadership(t, n)
	if err := n.Propose(context.Background(), term, make([]byte, maxEntry+1)); !errors.Is(err, errTooLarge) {
		t.Fatalf("got %v", err)
	}

	propose(t, n, term, string(make([]byte, maxEntry)))
	propose(t, n, term, "after")
	n.Close()
	n.cfg.Mesh.Close()

	restarted := machine.crash()
	openSingleNode(t, dir, restarted)
	if got := restarted.all(); len(got) == 0 || len(got[0]) != maxEntry {
		t.Fatalf("%d entries after the restart", len(got))
	}
}
