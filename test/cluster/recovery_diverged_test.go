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

// suggestedCommand returns the command in text that begins with prefix, with its placeholders filled in.
func suggestedCommand(t *testing.T, text, prefix string, placeholders ...string) []string {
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
	keeper := g.Members[0]
	behind := g.Members[1]
	rolledBack := g.Members[2]
	run := func(m *member, args ...string) string { return m.Retry("", conclave, args...) }

	// Keep a copy of one member's data from before the write.
	rolledBack.Proc.Stop()
	old := copyMember(rolledBack).DataDir
	rolledBack.Launch()
	rolledBack.AwaitReady()

	// Only keeper and rolledBack get the write.
	behind.Proc.Stop()
	run(keeper, "put", "lost", "acknowledged")
	run(keeper, "get", "lost")

	signal := func(sig syscall.Signal) {
		if err := keeper.Proc.Signal(sig); err != nil {
			t.Fatal(err)
		}
	}
	signal(syscall.SIGSTOP) // its state file may not have the write yet
	rolledBack.Proc.Kill()
	if err := errors.Join(os.RemoveAll(rolledBack.DataDir), os.Rename(old, rolledBack.DataDir)); err != nil {
		t.Fatal(err)
	}

	// These two are a majority, and neither has the write.
	behind.Launch()
	rolledBack.Launch()
	run(behind, "put", "later", "value")
	client := behind.Client()
	for range 30 { // with the shorter log, the keeper cannot win an election
		testkit.UntilNoError(t, serveTimeout, "a write", func() error {
			_, err := client.Put(t.Context(), "later", "value")
			return err
		})
	}

	signal(syscall.SIGCONT)
	awaitRefusal(t, keeper.Proc, "diverged", "Do not delete this data directory", "lost the revocations", "--initial-cluster-state existing")
	diagnosis, err := tryRun(g.Dir, "", append([]string{conclave, "doctor"}, keeper.Flags()...)...)
	if err == nil || !strings.Contains(diagnosis, "has diverged") {
		t.Errorf("doctor on the host of the diverged member: %v\n%s", err, diagnosis)
	}

	advice := keeper.Proc.Output()
	diff, _ := tryRun(g.Dir, "", append([]string{conclave}, suggestedCommand(t, advice, "snapshot diff", " URL", " "+behind.ClientURL())...)...) // differences exit with 1
	wantContains(t, "snapshot diff", diff, "lost", "acknowledged", "later")
	awaitRefusal(t, keeper.Launch(), "diverged")

	recovered := copyMember(keeper)
	readmitted := run(behind, suggestedCommand(t, advice, "member readmit", "NAME", keeper.Name)...)
	if err := os.Rename(keeper.DataDir, keeper.DataDir+".diverged"); err != nil {
		t.Fatal(err)
	}
	keeper.Launch(strings.Fields(regexp.MustCompile(`--initial-cluster-state .*`).FindString(readmitted))...)
	keeper.AwaitReady()
	wantContains(t, "the readmitted member", run(keeper, "get", "later"), "value")

	// The alternative keeps the diverged member's data instead.
	stopAll(g)
	if err := errors.Join(os.RemoveAll(keeper.DataDir), os.Rename(recovered.DataDir, keeper.DataDir)); err != nil {
		t.Fatal(err)
	}
	wantContains(t, "recover", run(keeper, append(suggestedCommand(t, advice, "recover"), "--data-dir", keeper.DataDir, "--yes")...), "only the others acknowledged are missing")
	keeper.Launch()
	wantContains(t, "the recovered member", run(keeper, "get", "lost"), "acknowledged")
}

// The last writes of a killed member are only in its log.
func TestSnapshotDiff_readsTheLog(t *testing.T) {
	t.Parallel()
	g := start(t, 1, false)
	m := g.Members[0]
	m.Proc.Stop()
	const database = "/member/snap/db"
	older := copyMember(m).DataDir + database
	reference := g.Dir + "/reference.db"

	m.Launch()
	m.Retry("", conclave, "snapshot", "save", reference)
	m.Retry("", conclave, "put", "last", "acknowledged")
	m.Proc.Kill()
	if err := os.Rename(older, m.DataDir+database); err != nil {
		t.Fatal(err)
	}

	diff := func() string {
		out, _ := tryRun(g.Dir, "", conclave, "snapshot", "diff", m.DataDir+database, reference, "--values") // differences exit with 1
		return out
	}
	wantContains(t, "with the log", diff(), "- last", "- acknowledged")

	if err := os.RemoveAll(m.DataDir + "/member/wal"); err != nil {
		t.Fatal(err)
	}
	wantContains(t, "without the log", diff(), "cannot add the newest writes")
}
