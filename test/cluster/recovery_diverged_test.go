//go:build interop

package cluster_test

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// advised returns the command in text that begins with prefix, with its placeholders filled in.
func advised(t *testing.T, text, prefix string, placeholders ...string) []string {
	t.Helper()
	found := regexp.MustCompile("`conclave (" + prefix + "[^`]*)`").FindStringSubmatch(text)
	if found == nil {
		t.Fatalf("no advice to run %q in\n%s", prefix, text)
	}
	return strings.Fields(strings.NewReplacer(placeholders...).Replace(found[1]))
}

// A majority is rolled back to before a write that the third member has applied. That member stops,
// and its advice saves the write and makes it a member again.
func TestDiverged_adviceSavesTheWrites(t *testing.T) {
	t.Parallel()
	g := start(t, 3, false)
	keeper, behind, rolledBack := g.members[0], g.members[1], g.members[2]
	run := func(m *member, args ...string) (out string) {
		t.Helper()
		testkit.UntilNoError(t, serveTimeout, strings.Join(args, " "), func() (err error) {
			out, err = m.ctl(conclave, args...)
			return err
		})
		return out
	}
	rolledBack.proc.stop()
	old := rolledBack.copied().data
	rolledBack.launch()
	rolledBack.serves()
	behind.proc.stop()
	run(keeper, "put", "lost", "acknowledged")
	run(keeper, "get", "lost")
	signal := func(sig syscall.Signal) {
		if err := keeper.proc.cmd.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
	}
	signal(syscall.SIGSTOP) // its state file may not have the write yet
	rolledBack.proc.kill()
	if err := errors.Join(os.RemoveAll(rolledBack.data), os.Rename(old, rolledBack.data)); err != nil {
		t.Fatal(err)
	}
	behind.launch()
	rolledBack.launch()
	run(behind, "put", "later", "value")
	client := behind.dial()
	for range 30 { // with the shorter log, the keeper cannot win an election
		testkit.UntilNoError(t, serveTimeout, "a write", func() error {
			_, err := client.Put(t.Context(), "later", "value")
			return err
		})
	}

	signal(syscall.SIGCONT)
	refusal(t, keeper.proc, "diverged", "Do not delete this data directory", "lost the revocations", "--initial-cluster-state existing")
	diagnosis, err := output(g.dir, "", append([]string{conclave, "doctor"}, keeper.flags()...)...)
	if err == nil || !strings.Contains(diagnosis, "has diverged") {
		t.Errorf("doctor on the host of the diverged member: %v\n%s", err, diagnosis)
	}
	advice := keeper.proc.said()
	diff, _ := output(g.dir, "", append([]string{conclave}, advised(t, advice, "snapshot diff", " URL", " "+behind.clientURL())...)...) // differences exit with 1
	contains(t, "snapshot diff", diff, "lost", "acknowledged", "later")
	refusal(t, keeper.launch(), "diverged")

	recovered := keeper.copied()
	readmitted := run(behind, advised(t, advice, "member readmit", "NAME", keeper.name)...)
	if err := os.Rename(keeper.data, keeper.data+".diverged"); err != nil {
		t.Fatal(err)
	}
	keeper.launch(strings.Fields(regexp.MustCompile(`--initial-cluster-state .*`).FindString(readmitted))...)
	keeper.serves()
	contains(t, "the readmitted member", run(keeper, "get", "later"), "value")

	// The alternative keeps the diverged member's data instead.
	for _, m := range g.members {
		m.proc.stop()
	}
	if err := errors.Join(os.RemoveAll(keeper.data), os.Rename(recovered.data, keeper.data)); err != nil {
		t.Fatal(err)
	}
	contains(t, "recover", run(keeper, append(advised(t, advice, "recover"), "--data-dir", keeper.data, "--yes")...), "only the others acknowledged are missing")
	keeper.launch()
	contains(t, "the recovered member", run(keeper, "get", "lost"), "acknowledged")
}
