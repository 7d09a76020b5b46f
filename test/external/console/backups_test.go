package console_test

import (
	"os"
	"path/filepath"
	"testing"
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
	p.awaitText("restorable to now (revision 2); confirmed", "Takes backups")
	if eval[bool](p, `document.querySelector("main .notice:is(.bad, .warn)") !== null`) {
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
	if !eval[bool](p, `document.querySelector("main .notice.bad") !== null && document.querySelector("main .notice.good") === null`) {
		t.Errorf("the page does not look failed:\n%s", p.text())
	}
	p.assertNoErrors()
}
