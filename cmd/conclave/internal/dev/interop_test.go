//go:build interop

package dev

import (
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/test/testproc"
)

// The lines dev prints are pasted with the real etcdctl in the path.
func TestDev_realEtcdctl(t *testing.T) {
	etcdctl := testproc.Tool(t, "etcdctl")
	r := startDev(t, "--dir", string(newDevDir(t)))
	members := r.awaitReady()
	checkLines(t, etcdctl, r.printedCommands())
	if err := r.cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	if err := r.finish(); err != nil {
		t.Errorf("after Ctrl-C dev ends with %v", err)
	}
	awaitExited(t, members)
}
