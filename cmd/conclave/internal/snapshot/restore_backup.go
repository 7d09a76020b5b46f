package snapshot

import (
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// planFlags choose among the backups at a location.
var planFlags = []string{"restore-to", "restore-incarnation", "restore-copy", "dry-run"}

// planRestore returns how to restore from a backup location. It returns nil for a single snapshot, and
// for a location with only complete snapshots and no segments, unless one of planFlags is set.
func planRestore(c *cli.Context, s source) (*restore.Plan, error) {
	flagIndex := slices.IndexFunc(planFlags, c.IsSet)
	if s.tree == nil && flagIndex >= 0 {
		return nil, exit.Failf(exit.BadArgs, "--%s requires the location of the backups, and not a single snapshot", planFlags[flagIndex])
	} else if s.tree == nil {
		return nil, nil
	}

	snapshots := s.snapshots()
	if flagIndex < 0 && !continuous(snapshots) && !slices.ContainsFunc(snapshots, func(b backup.Stored) bool { return b.Incomplete }) {
		return nil, nil
	}

	r := restore.Request{
		Request: branch.Request{Selector: c.String("restore-incarnation"), To: c.String("restore-to"), Copy: c.Bool("restore-copy"), Manual: true},
		KeyFile: c.String("decrypt-key-file"),
	}
	r.KeepCAs = func(restore.Result) (bool, error) { return c.Bool("keep-cas"), nil }
	if c.IsSet("restore-to") {
		r.Time, r.BadTime = session.ParseTime(r.To)
	}
	selected := r.To != "" || r.Selector != "" || r.Copy
	r.Margin = revisionBump(c, continuous(snapshots) || selected)

	plan, err := restore.ChooseIn(s.tree, r)
	return &plan, err
}

// openForRestore returns the snapshot of a source that needs no plan.
func (s source) openForRestore(c *cli.Context) (plain string, done func(), err error) {
	var choice branch.Choice
	if s.tree != nil {
		if choice, err = s.tree.Choose(branch.Request{Manual: true}); err != nil {
			return "", nil, exit.With(exit.BadArgs, err)
		}
	}
	return s.open(c, choice.Head)
}

// previewRestore builds cfg.Backup in a temporary directory, and prints the result.
func previewRestore(c *cli.Context, cfg datadir.RestoreConfig) error {
	dir, remove, err := term.TempDir()
	if err != nil {
		return err
	}
	defer remove()

	state := filepath.Join(dir, "db")
	built, err := cfg.Backup.Build(c.Context, state)
	if err != nil {
		return err
	}
	if err := datadir.PreviewCAs(cfg, state, built.Trust); err != nil {
		return err
	}

	printRestoreResult(c, built)
	facts, _ := built.Describe(time.UTC)
	return session.PrintTextOrJSON(c, "Dry run: nothing was changed.\n", session.Fields{"dry_run": true, "effects": facts})
}

func printRestoreResult(c *cli.Context, built restore.Result) {
	facts, warnings := built.Describe(time.Local)
	for _, line := range facts {
		fmt.Fprintln(session.NotesWriter(c), line)
	}
	for _, line := range warnings {
		session.Warn(c, line)
	}
}
