package console_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/test/testproc"
)

// Like the status command, the page shows how far continuous backup has got, and when uploads fail.
func TestBackups_restorablePoint(t *testing.T) {
	store := filepath.Join(t.TempDir(), "store")
	m := launchMembers(t, 1, "http", func(int) []string {
		return []string{"--backup-to", store, "--backup-continuous", "--backup-max-loss", "1s"}
	})[0].awaitReady()

	await := func(description string, ok func(revision string, failing bool) bool) {
		m.await(description, func() bool {
			var report struct {
				Members []struct {
					Raft struct {
						Backup struct {
							Continuous struct{ Revision, Failure string }
						}
					}
				}
			}
			if m.post("conclave/overview/show", struct{}{}, &report) != nil {
				return false
			}
			c := report.Members[0].Raft.Backup.Continuous
			return ok(c.Revision, c.Failure != "")
		})
	}

	m.run("snapshot", "take")
	m.run("put", "k", "1")
	await("the change to be shipped", func(revision string, _ bool) bool { return revision == "2" })
	p := sharedBrowser(t).open(t, m.url+"/console/#backups")
	p.awaitText("now (revision 2)", "confirmed", "conclave restore "+store+" --dry-run")
	if size := regexp.MustCompile(`(?i)snapshot size\s+[\d.]+ [kM]B`); !size.MatchString(p.text()) {
		t.Errorf("the page lacks the size of the snapshot:\n%s", p.text())
	}
	p.runOfferedCommand(t.TempDir(), "main")
	if eval[bool](p, `document.querySelector("main :is(.bad, .warn)") !== null`) {
		t.Errorf("a warning while the backups work:\n%s", p.text())
	}

	// Replace the backup directory with a file, so that uploads fail.
	if err := os.Rename(store, store+".moved"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(store, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	m.run("put", "k", "2")
	await("shipping to fail", func(_ string, failing bool) bool { return failing })
	p = sharedBrowser(t).open(t, m.url+"/console/#backups")
	p.awaitText("shipping is failing", "not a directory")
	if !eval[bool](p, `document.querySelector("main .notice.warn") !== null && document.querySelector("main .good") === null`) {
		t.Errorf("the page does not look failed:\n%s", p.text())
	}
	p.assertNoErrors()
}

// The test of a restore works as pasted with the built-in CA, encryption, and a directory that needs quotes.
func TestBackups_restoreTest(t *testing.T) {
	dir := t.TempDir()
	offline := &member{t: t}
	publicKey := regexp.MustCompile(`age1\w+`).FindString(offline.run("snapshot", "keygen", "--out", filepath.Join(dir, "backup.key")))
	store := filepath.Join(dir, "it's <b>here")
	members, a := launchAsShop(t, testproc.NewCluster(t, 1), "--backup-to", store, "--backup-encrypt-to", publicKey)
	m := members[0]
	m.run("snapshot", "take")

	p := launchBrowser(t, a.browserSetup([]string{m.url}, "root")).open(t, m.url+"/console/#backups")
	p.awaitText(store, "newest snapshot", "--decrypt-key-file backup.key")
	p.runOfferedCommand(dir, "main")
	p.reviewScreenshots("backups-encrypted")
	if text := p.text(); strings.Contains(text, ".db") {
		t.Errorf("the page names a snapshot's file:\n%s", text)
	}
	p.assertNoErrors()
}

// The reported destination of a bucket lacks its endpoint, and that of a command is not a source.
func TestBackups_otherDestinations(t *testing.T) {
	m := launchMembers(t, 1, "http", nil)[0].awaitReady()
	for backup, want := range map[string]string{
		`{destination: 's3://backups/prod', stored: {}}`:      "conclave restore --dry-run",
		`{destination: 'a command', stored: {command: true}}`: "conclave restore snapshot.db --dry-run",
	} {
		p := openWithOverview(t, m, "overview.members[0].raft.backup = "+backup)
		p.click("link", "^backups$")
		p.awaitElementText("main .command code", want)
		p.assertNoErrors()
	}
}
