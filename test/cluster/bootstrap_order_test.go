//go:build interop

package cluster_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"testing"
	"time"
)

var lateStartDelay = flag.Duration("late", 6*time.Second, "how much later the third member of TestForming starts, while two serve")

// Any start order forms one cluster: two serve, and the third finds them.
func TestForming_anyOrder(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, true)
	server := serveZoneOnLoopback(t, zoneOf(g))
	findByDNS(g, server)

	for i, order := range [][3]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		t.Run(fmt.Sprint(order), func(t *testing.T) {
			g.T = t
			g.Admin = ""
			for _, m := range g.Members {
				if err := os.RemoveAll(m.DataDir); err != nil {
					t.Fatal(err)
				}
			}
			// Hosts that remember a membership would wait for the third member.
			for _, name := range []string{"admin", "membership"} {
				if err := os.RemoveAll(g.Dir + "/" + name); err != nil {
					t.Fatal(err)
				}
			}

			pause := time.Duration(0)
			if i == 0 {
				pause = *lateStartDelay
			}
			form(t, g, order, pause)
		})
	}
}

// The same with another name server.
func TestForming_knot(t *testing.T) {
	t.Parallel()
	g := newGroup(t, 3, false)
	findByDNS(g, startKnot(t, zoneOf(g), "127.0.0.1", freePort(t)))
	form(t, g, [3]int{2, 0, 1}, 0)
}

// form starts the members in the given order, each once the previous ones can make no further progress.
func form(t *testing.T, g *group, order [3]int, pause time.Duration) {
	first := g.Members[order[0]]
	second := g.Members[order[1]]
	third := g.Members[order[2]]
	first.Proc, second.Proc, third.Proc = nil, nil, nil

	first.Launch().AwaitOutput(serveTimeout, "found the initial members")
	second.Launch()
	first.AwaitReady()
	second.AwaitReady()

	until := time.Now().Add(pause)
	clients := g.Client(first, second)
	writes := 0
	for ; time.Now().Before(until) || writes < 3; writes++ {
		ctx, cancel := context.WithTimeout(t.Context(), serveTimeout)
		_, err := clients.Put(ctx, "before", fmt.Sprint(writes))
		cancel()
		if err != nil {
			t.Fatalf("put while the third member is late: %v", err)
		}
		time.Sleep(50 * time.Millisecond) // paces the writes
	}

	third.Launch()
	third.AwaitReady()
	wantSameMemberList(g)

	for _, m := range g.Members {
		out, err := m.Ctl(toolPath(t, "etcdctl"), "get", "before", "--print-value-only")
		if want := fmt.Sprintf("%d\n", writes-1); err != nil || out != want {
			t.Errorf("etcdctl through %s reads %q, %v; want %q", m.Name, out, err, want)
		}
	}
	stopAll(g)
}
