//go:build interop

package cluster_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/test/testproc"
)

const (
	oneYear    = 365 * 24 * time.Hour
	afterEvery = certificate.CALifetime + oneYear // the age at which every CA has expired
)

// agedGroup is a cluster whose members and clients share a clock that the test sets.
type agedGroup struct {
	*group
	t *testing.T
}

// startAged forms a cluster with a shifted clock, and writes the key k.
func startAged(t *testing.T, n int, offset time.Duration) agedGroup {
	t.Helper()
	g := agedGroup{newGroup(t, n, false), t}
	g.setClock(offset)
	g.Secret = filepath.Join(g.Dir, "cluster.secret")
	g.run("cluster-secret", "new", "--out", g.Secret)
	g.Launch()

	g.issueRoot()
	for _, m := range g.Members {
		g.asRoot(m, "OK", "put", "k", "first")
	}
	return g
}

func (g agedGroup) setClock(offset time.Duration) {
	g.Program = testproc.ShiftClock(g.t, conclave, offset)
}

func (g agedGroup) run(args ...string) string {
	g.t.Helper()
	return mustRun(g.t, g.Dir, append([]string{g.Program}, args...)...)
}

// refused runs a command that must fail with a text.
func (g agedGroup) refused(want string, args ...string) string {
	g.t.Helper()
	out, err := tryRun(g.Dir, "", append([]string{g.Program}, args...)...)
	if err == nil || !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
		g.t.Fatalf("%q should fail with %q: %v\n%s", args, want, err, out)
	}
	return out
}

func (g agedGroup) asRoot(m *member, want string, args ...string) string {
	g.t.Helper()
	flags := []string{g.Program, "--endpoints", m.ClientURL(), "--cacert", "ca.pem", "--cert", "root.pem", "--key", "root-key.pem"}
	return testproc.Retry(g.t, g.Dir, want, append(flags, args...)...)
}

func (g agedGroup) issueRoot() {
	g.t.Helper()
	g.issue([]string{"cert", "issue", "root", "--data-dir", g.Members[0].DataDir, "--cluster-secret-file", g.Secret})
}

func (g agedGroup) issue(command []string) {
	g.t.Helper()
	testproc.Retry(g.t, g.Dir, "", slices.Concat([]string{g.Program}, command, []string{"--out", ".", "--force"})...)
}

// advised returns the arguments of the command in a text that begins with the given words.
func (g agedGroup) advised(text, words string) []string {
	g.t.Helper()
	found := regexp.MustCompile(`conclave (` + words + `[^\\"\n]*)`).FindStringSubmatch(text)
	if found == nil {
		g.t.Fatalf("no advice to run %s in:\n%s", words, text)
	}
	return strings.Fields(found[1])
}

// advisedRecovery returns the advised command, with copies of the survivors' directories.
func (g agedGroup) advisedRecovery(text string, survivors ...*member) []string {
	g.t.Helper()
	command := g.advised(text, "recover")
	i := slices.Index(command, "COPY")
	command = slices.Delete(command, i-1, i+1)
	for _, m := range survivors {
		dir := g.t.TempDir()
		mustRun(g.t, dir, "cp", "-a", m.DataDir, m.Name)
		command = append(command, "--survivor", filepath.Join(dir, m.Name))
	}
	return append(command, "--yes")
}

// recoverAndStart runs a recovery, and follows the steps that it prints for the recovered member.
func (g agedGroup) recoverAndStart(m *member, command []string) {
	g.t.Helper()
	out := g.run(command...)
	wantContains(g.t, "the recovery", out, "no acknowledged write is missing", "gets new CAs", "Copy "+g.Secret+".new")
	mustRun(g.t, g.Dir, "cp", g.Secret+".new", g.Secret)
	m.Launch()
	g.issue(g.advised(out, "cert issue"))
}

func TestExpiredCAs_adviceKeepsEveryWrite(t *testing.T) {
	t.Parallel()
	g := startAged(t, 3, 0)
	first := g.Members[0]
	for _, command := range []string{"user add root --no-password", "role add root", "user grant-role root root", "auth enable"} {
		g.asRoot(first, "", strings.Fields(command)...)
	}

	lagging := g.Members[2]
	g.asRoot(lagging, "first", "get", "k")
	lagging.Proc.Stop()
	g.asRoot(first, "OK", "put", "k", "last")
	g.Kill() // the write may be only in the logs

	g.setClock(afterEvery)
	advice := g.refused("the peer CA expired at", lagging.Flags()...)
	report := g.refused("the peer CA expired at", append([]string{"doctor"}, lagging.Flags()...)...)
	wantContains(t, "the doctor", report, "member readmit "+lagging.Name, "every-ca-has-expired")
	for _, command := range [][]string{{"cert", "issue", "root"}, {"cert", "ca", "rotate"}} {
		g.refused("Every CA has expired", append(command, "--data-dir", first.DataDir, "--cluster-secret-file", g.Secret)...)
	}
	g.run(g.advised(advice, "cluster-secret new")...)
	refusal := g.refused("has a newer log", g.advisedRecovery(advice, g.Others(lagging)...)...)

	named := regexp.MustCompile(`--survivor "([^"]+)"`).FindStringSubmatch(refusal)[1]
	newest := g.Members[slices.IndexFunc(g.Members, func(m *member) bool { return filepath.Base(named) == m.Name })]
	advice = g.refused("the peer CA expired at", newest.Flags()...)
	g.recoverAndStart(newest, g.advisedRecovery(advice, g.Others(newest)...))

	listed := newest.Name + "=" + newest.PeerURL()
	for _, m := range g.Others(newest) {
		listed += "," + m.Name + "=" + m.PeerURL()
		g.asRoot(newest, "", "member", "add", m.Name, "--peer-urls", m.PeerURL())
		g.run(append([]string{"reset", "--yes"}, m.Flags()...)...)
		m.Launch("--initial-cluster-state", "existing", "--initial-cluster", listed)
		g.asRoot(m, "last", "get", "k")
	}
	g.asRoot(newest, "Status: true", "auth", "status")
	g.asRoot(newest, "Healthy", "status")
}

func TestExpiredCAs_memberThatMissedTheRotationIsReadmitted(t *testing.T) {
	t.Parallel()
	g := startAged(t, 3, 0)
	first := g.Members[0]
	off := g.Members[2]
	restartOthers := func(offset time.Duration) {
		g.Kill()
		g.setClock(offset)
		for _, m := range g.Others(off) {
			m.Launch()
		}
		g.issueRoot()
	}
	g.asRoot(first, "nothing to finish", "upgrade", "status")

	restartOthers(certificate.CALifetime - oneYear)
	g.asRoot(first, "", "cert", "ca", "rotate")
	for _, m := range g.Others(off) {
		m.Proc.AwaitOutput(serveTimeout, "new CA")
	}
	restartOthers(afterEvery)
	g.asRoot(first, "OK", "put", "k", "last")

	// The wrong half of the advice is refused.
	advice := g.refused("the peer CA expired at", off.Flags()...)
	g.run(g.advised(advice, "cluster-secret new")...)
	g.refused("may be running with valid CAs", g.advisedRecovery(advice)...)
	testkit.Must(t, os.Remove(g.Secret+".new"))

	g.asRoot(first, "", g.advised(advice, "member readmit")...)
	g.run(slices.Concat(g.advised(advice, "reset"), off.Flags(), []string{"--yes"})...)
	advice = g.refused("cluster.secret expired at", append(off.Flags(), "--initial-cluster-state", "existing")...)
	g.asRoot(first, "", g.advised(advice, "cluster-secret rotate")...)
	off.Launch("--initial-cluster-state", "existing", "--cluster-secret-file", g.Secret+".new")
	g.asRoot(off, "last", "get", "k")
}

func TestExpiredCAs_wrongClock(t *testing.T) {
	t.Parallel()
	const ahead = 3 * oneYear
	g := startAged(t, 1, ahead)
	m := g.Members[0]
	g.Kill()

	// Without a new secret, nothing replaces the CAs, and the member starts once they are valid.
	g.setClock(0)
	const early = "the peer CA is not valid before"
	advice := g.refused(early, m.Flags()...)
	wantContains(t, "the advice", advice, "if this clock is wrong", "wait until")
	g.refused(early, "recover", "--yes", "--data-dir", m.DataDir, "--cluster-secret-file", g.Secret)
	g.run(g.advised(advice, "cluster-secret new")...)
	g.refused(early, append(m.Flags(), "--force-new-cluster", "--cluster-secret-file", g.Secret+".new")...)

	g.setClock(ahead)
	m.Launch()
	g.asRoot(m, "OK", "put", "k", "last")
	g.Kill()

	g.setClock(0)
	g.recoverAndStart(m, g.advisedRecovery(advice))
	g.asRoot(m, "last", "get", "k")
}

func TestExpiredCAs_dryRunPredictsTheRestore(t *testing.T) {
	t.Parallel()
	backups := t.TempDir()
	g := startAged(t, 1, 0)
	m := g.Members[0]
	m.Proc.Stop()
	m.Launch("--backup-to", backups)
	manual := []string{"snapshot", "restore", backups, "--keep-cas", "--data-dir", "restored"}
	testproc.Retry(t, g.Dir, "Dry run", slices.Concat([]string{g.Program}, manual, []string{"--dry-run"})...)
	withSource := slices.Concat(manual, []string{"--revocations-from", m.DataDir})
	wantContains(t, "a dry run beside the member", g.run(append(withSource, "--dry-run")...), "were not checked")
	m.Proc.Stop()

	g.setClock(afterEvery)
	bothRefuse := func(want, dryRun string, args []string) string {
		t.Helper()
		g.refused(want, slices.Concat(args, []string{dryRun})...)
		return g.refused(want, args...)
	}
	const expired = "no member could start with the CAs of the backup: the peer CA expired at"
	bothRefuse(expired, "--dry-run", manual)
	bothRefuse(expired, "--dry-run", withSource)
	g.run("snapshot", "restore", backups, "--data-dir", "restored")

	testkit.Must(t, os.RemoveAll(m.DataDir))
	automatic := func(cas string) []string { return append(m.Flags(), "--restore-from", backups, "--restore-cas", cas) }
	advice := bothRefuse("cluster.secret expired at", "--restore-dry-run", automatic("new"))
	g.run(g.advised(advice, "cluster-secret new")...)
	g.Secret += ".new"
	bothRefuse(expired, "--restore-dry-run", automatic("keep"))

	g.run(append(automatic("new"), "--restore-dry-run")...)
	m.Launch("--restore-from", backups, "--restore-cas", "new")
	g.issueRoot()
	g.asRoot(m, "first", "get", "k")
}
