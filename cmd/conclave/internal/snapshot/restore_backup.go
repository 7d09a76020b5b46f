package snapshot

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/cmd/conclave/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/backup/branch"
	"github.com/conclave-kv/conclave/internal/restore"
	"github.com/conclave-kv/conclave/internal/segment"
	"github.com/conclave-kv/conclave/internal/term"
)

// planFlags choose among the backups at a location.
var planFlags = []string{"restore-to", "restore-incarnation", "dry-run"}

// backupsAt returns the store at a location, and its snapshots. store is nil for a single snapshot.
func backupsAt(c *cli.Context, location string) (store segment.Store, snapshots []backup.Stored, err error) {
	if info, err := os.Stat(location); !strings.Contains(location, "://") && (err != nil || !info.IsDir()) {
		return nil, nil, nil //nolint:nilerr // the reader of the file reports it
	}
	found, name, err := session.StoreAccess(c).Find(location)
	if err != nil || name != (backup.Name{}) {
		return nil, nil, err
	}
	if store, err = segment.StoreOf(found); err != nil {
		return nil, nil, err
	}
	catalog, err := segment.List(c.Context, store)
	return store, catalog.Snapshots, err
}

// continued reports whether continuous backup continues a snapshot.
func continued(b backup.Stored) bool { return b.Index > 0 }

// planRestore returns how to restore from a backup location. It returns nil for a single snapshot, and
// for a location with only complete snapshots and no segments, unless one of planFlags is set.
func planRestore(c *cli.Context, location string) (*restore.Plan, error) {
	asked := slices.IndexFunc(planFlags, c.IsSet)
	store, snapshots, err := backupsAt(c, location)
	continuous := slices.ContainsFunc(snapshots, continued)
	incomplete := slices.ContainsFunc(snapshots, func(b backup.Stored) bool { return b.Incomplete })
	switch {
	case err != nil || !continuous && !incomplete && asked < 0:
		return nil, err
	case store == nil:
		return nil, exit.Failf(exit.BadArgs, "--%s requires the location of the backups, and not a single snapshot", planFlags[asked])
	}
	r := restore.Request{Request: branch.Request{Selector: c.String("restore-incarnation"), To: c.String("restore-to"), Manual: true}, Margin: c.Uint64("bump-revision")}
	r.Stores, r.KeyFile = []branch.Store{{Store: store, Name: location}}, c.String("decrypt-key-file")
	r.KeepCAs = func(restore.Result) (bool, error) { return c.Bool("keep-cas"), nil }
	if c.IsSet("restore-to") {
		r.Time, r.BadTime = session.ParseTime(r.To)
	}
	if continuous || r.To != "" || r.Selector != "" {
		r.Margin = cmp.Or(r.Margin, restore.Margin)
	}
	plan, err := restore.Choose(c.Context, r)
	return &plan, err
}

// previewRestore builds a plan in a temporary directory, and prints the result.
func previewRestore(c *cli.Context, plan *restore.Plan) error {
	dir, remove, err := term.TempDir()
	if err != nil {
		return err
	}
	defer remove()
	built, err := plan.Build(c.Context, filepath.Join(dir, "db"))
	if err != nil {
		return err
	}
	printBuilt(c, built)
	fmt.Fprintln(c.App.Writer, "Dry run: nothing was changed.")
	return nil
}

func printBuilt(c *cli.Context, built restore.Result) {
	facts, warnings := built.Describe(time.Local)
	for _, line := range facts {
		fmt.Fprintln(c.App.Writer, line)
	}
	for _, line := range warnings {
		fmt.Fprintln(c.App.ErrWriter, "Warning:", line)
	}
}
