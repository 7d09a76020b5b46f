//go:build interop

package cluster_test

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// renewAlice returns the command with which the certificate in the directory alice requests its own renewal.
func renewAlice(g *group) []string {
	var endpoints []string
	for _, m := range g.Members {
		endpoints = append(endpoints, m.ClientURL())
	}
	return []string{conclave, "--endpoints", strings.Join(endpoints, ","), "cert", "renew", "alice/alice.pem"}
}

func TestRenew_retiredCAWhileMembersAreDown(t *testing.T) {
	t.Parallel()
	g := start(t, 3, true)
	first := g.Members[0]
	first.Retry("wrote", conclave, "cert", "issue", "alice", "--out", "alice")
	first.Run(conclave, "cert", "ca", "rotate")
	first.Run(conclave, "cert", "ca", "retire", "--yes")

	first.Proc.Await(serveTimeout, "every member to reject the CA", func() error {
		out, _ := testproc.Try(g.Dir, "", renewAlice(g)...)
		if strings.Count(out, "unknown authority") < len(g.Members) {
			return errors.New(out)
		}
		return nil
	})

	g.Members[2].Proc.Stop()
	out, err := testproc.Try(g.Dir, "", renewAlice(g)...)
	if err == nil {
		t.Error("the renewal with two members exited with 0")
	}
	wantContains(t, "the renewal with two members", out, "Error: no renewal can succeed")

	g.Members[1].Proc.Stop()
	wantContains(t, "the renewal with one member", testproc.Run(t, g.Dir, renewAlice(g)...), "Warning: cannot confirm")
}

// Containers often get single files as bind mounts, which no rename can replace.
func TestRenew_mountedFiles(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testkit.SkipHost(t, "needs root, to mount files")
	}
	g := start(t, 1, true)
	m := g.Members[0]
	m.Retry("", conclave, "role", "add", "renewer", "--right", "renew")
	m.Run(conclave, "user", "add", "alice", "--no-password", "--role", "renewer")
	m.Retry("wrote", conclave, "cert", "issue", "alice", "--out", "alice")
	m.Run(conclave, "cert", "ca", "rotate")

	withMounted := func(file string, flags ...string) []string {
		return slices.Concat([]string{"unshare", "--mount", "sh", "-ec", `mount --bind "$0" "$0"; exec "$@"`, "alice/" + file}, renewAlice(g), flags)
	}
	out := testproc.Run(t, g.Dir, withMounted("ca.pem")...)
	wantContains(t, "with a mounted CA file", out, "renewed alice/alice.pem", "ca.pem was not updated: it is a mount point", "BEGIN CERTIFICATE")

	out = testproc.Run(t, g.Dir, withMounted("alice-key.pem", "--force")...)
	wantContains(t, "with a mounted key", out, "renewed alice/alice.pem", "kept the key")
	if strings.Contains(out, "--new-key") {
		t.Errorf("the renewal suggests --new-key, which cannot replace a mounted key:\n%s", out)
	}

	out, _ = testproc.Try(g.Dir, "", withMounted("alice.pem", "--force")...)
	wantContains(t, "with a mounted certificate", out, "Error: cannot replace alice/alice.pem: it is a mount point")
}

func TestRenew_immutableCAFile(t *testing.T) {
	t.Parallel()
	g := newGroupOnDisk(t, 1, true)
	g.Launch()
	m := g.Members[0]
	m.Retry("", conclave, "role", "add", "renewer", "--right", "renew")
	m.Run(conclave, "user", "add", "alice", "--no-password", "--role", "renewer")
	m.Retry("wrote", conclave, "cert", "issue", "alice", "--out", "alice")
	m.Run(conclave, "cert", "ca", "rotate")

	if _, err := testproc.Try(g.Dir, "", "chattr", "+i", "alice/ca.pem"); err != nil {
		testkit.SkipHost(t, "cannot make a file immutable: %v", err)
	}
	defer testproc.Run(t, g.Dir, "chattr", "-i", "alice/ca.pem")
	wantContains(t, "the renewal", testproc.Run(t, g.Dir, renewAlice(g)...), "renewed alice/alice.pem", "ca.pem was not updated: it is immutable")
}
