//go:build interop

package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// A running cluster of released members is upgraded member by member under a load of
// writes, goes back in the same way, and forward again for good.
func TestReleased_upgradeAndBack(t *testing.T) {
	t.Parallel()
	released.Each(t, upgradeAndBack)
}

func upgradeAndBack(t *testing.T, r released.Release) {
	old := r.Binary(t)
	g := newGroup(t, 3, true)
	g.program = old
	g.launch()
	g.serve()
	g.program = conclave // credentials are the same of both
	writes := newLoad(t, g)
	for round, program := range []string{conclave, old, conclave} {
		for _, m := range g.members {
			m.proc.stop()
			g.program = program
			m.launch()
			m.serves()
			g.one()
		}
		if out, err := g.members[0].ctl(conclave, "endpoint", "hashkv", "--cluster"); err != nil {
			t.Errorf("round %d: %v %s", round, err, out)
		}
		testkit.UntilNoError(t, serveTimeout, "a healthy status", func() error {
			if out, err := g.members[0].ctl(conclave, "status"); err != nil || !strings.Contains(out, "Healthy: 3 of 3 members") {
				return fmt.Errorf("round %d: %s", round, out)
			}
			return nil
		})
	}
	status := func(want string) {
		t.Helper()
		testkit.UntilNoError(t, serveTimeout, want, func() error {
			out, err := g.members[1].ctl(conclave, "upgrade", "status")
			if err == nil && !strings.Contains(out, want) {
				err = fmt.Errorf("%s", out)
			}
			return err
		})
	}
	status(fmt.Sprintf("all members support level %d", fsm.NewestLevel))
	if out, err := g.members[2].ctl(conclave, "upgrade", "finish"); err != nil || !strings.Contains(out, fmt.Sprintf("level %d is active", fsm.NewestLevel)) {
		t.Errorf("upgrade finish: %v %s", err, out)
	}
	status("nothing to finish")
	if r.Level < fsm.ChecksumLevel {
		converts(g.members...) // under load
	}
	hostKeysAndNewCAs(t, g)
	writes.end()
	acked, _ := writes.soFar()
	for _, m := range g.members {
		holds(t, m.name, m.dial(), acked)
	}
	// There is no way back, which the released program says and does no harm.
	m := g.members[0]
	m.proc.stop()
	g.program = old
	if code := m.launch().exit(time.Minute); code == 0 || !strings.Contains(m.proc.said(), "newer version") {
		t.Errorf("the released program on a newer state: exit status %d\n%s", code, tail(m.proc.said(), 3))
	}
	g.program = conclave
	m.launch()
	m.serves()
}

// converts waits until the members' current processes have added checksums to their databases.
func converts(members ...*member) {
	for _, m := range members {
		m.proc.says(serveTimeout, "added checksums to the database")
	}
}

// hostKeysAndNewCAs checks that the hosts of a cluster got keys of their own, and that CAs of
// the released program can be replaced.
func hostKeysAndNewCAs(t *testing.T, g *group) {
	t.Helper()
	testkit.UntilNoError(t, serveTimeout, "a key for each host", func() error {
		out, err := g.members[0].ctl(conclave, "cert", "ca", "status")
		if err == nil && strings.Count(out, "has a host key") != len(g.members) {
			err = fmt.Errorf("%s", out)
		}
		return err
	})
	if out, err := g.members[0].ctl(conclave, "cert", "ca", "rotate"); err != nil || !strings.Contains(out, "CA 2: active") {
		t.Errorf("new CAs: %v %s", err, out)
	}
	testkit.UntilNoError(t, serveTimeout, "certificates of the new CA for all members", func() error {
		out, err := g.members[1].ctl(conclave, "cert", "ca", "status")
		if err == nil && strings.Count(out, "certificate from CA 2") != len(g.members) {
			err = fmt.Errorf("%s", out)
		}
		return err
	})
}

// A released member is the only one whose disk is left. Today's program makes a cluster
// of it, and one of the others that was only off stops when it comes back.
func TestReleased_recovered(t *testing.T) {
	t.Parallel()
	released.Each(t, recoverReleased)
}

func recoverReleased(t *testing.T, r released.Release) {
	g := newGroup(t, 3, true)
	g.program = r.Binary(t)
	g.launch()
	g.serve()
	writes := newLoad(t, g)
	testkit.UntilNoError(t, serveTimeout, "some writes", func() error {
		if acked, _ := writes.soFar(); len(acked) < 100 {
			return fmt.Errorf("%d writes", len(acked))
		}
		return nil
	})
	writes.end()
	acked, highest := writes.soFar()
	survivor, off := g.members[0], g.members[1]
	if _, err := survivor.dial().UserAdd(t.Context(), "alice", "secret"); err != nil {
		t.Fatal(err)
	}
	survivor.serves() // with everything that was acknowledged
	for _, m := range g.members {
		m.proc.kill()
	}
	out := must(t, g.dir, conclave, "recover", "--data-dir", survivor.data, "--cluster-secret-file", g.secret, "--yes")
	contains(t, "recover", out, "acknowledged write", "is now member")
	g.program = conclave
	survivor.launch()
	survivor.serves()
	if r.Level < fsm.ChecksumLevel {
		converts(survivor)
	}
	if revision := holds(t, survivor.name, survivor.dial(), acked); revision < highest+1e9 {
		t.Errorf("clients that saw revision %d are given %d", highest, revision)
	}
	if users, err := survivor.dial().UserList(t.Context()); err != nil || len(users.Users) != 1 {
		t.Errorf("the users are %v, %v", users, err)
	}
	refusal(t, off.launch(), "was recovered without it", "member add "+off.name)
}
