package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/backup/branch"
)

// findFile returns the snapshot file to restore, or nil if the request is for the backups in the tree.
// The warnings are about the other files in the directory.
func findFile(ctx context.Context, tree *branch.Tree, r Request) (f *file, warnings []string, err error) {
	if r.File != "" {
		if f, err = inspectFile(ctx, r.File, r.KeyFile); err != nil {
			return nil, nil, err
		}
		return f, nil, f.identify(ctx)
	}

	files, err := inspectDirectory(ctx, r.Stores[0].Directory, r.KeyFile)
	if err != nil {
		err = fmt.Errorf("cannot find the newest snapshot: %w; to skip that file, set --restore-from to another one", err)
	} else if len(files) > 0 {
		f, warnings, err = newestFile(files)
	}

	hasBackups := slices.ContainsFunc(tree.Source().Branches, func(b *branch.Branch) bool { return len(b.Snapshots) > 0 })
	if err != nil && hasBackups { // other files in a destination must not prevent its restore
		return nil, []string{"ignored the snapshot files beside the backups: " + err.Error()}, ctx.Err()
	}
	if f == nil {
		return nil, nil, err
	}

	if err := f.identify(ctx); err != nil || tree.Outranks(&f.File, r.Request) {
		return nil, nil, err
	}
	return f, warnings, nil
}

// inspectDirectory returns the readable snapshot files in dir, and the errors of the others.
func inspectDirectory(ctx context.Context, dir, keyFile string) ([]*file, error) {
	paths, err := Files(dir)
	if err != nil {
		return nil, err
	}
	return inspectFiles(ctx, paths, keyFile)
}

// inspectFiles returns the readable files, and the errors of the others.
func inspectFiles(ctx context.Context, paths []string, keyFile string) (files []*file, unreadable error) {
	for _, path := range paths {
		if f, err := inspectFile(ctx, path, keyFile); err != nil {
			unreadable = errors.Join(unreadable, err)
		} else {
			files = append(files, f)
		}
	}
	return files, unreadable
}

// Files returns the paths of the snapshot files in dir, which is "" for a bucket. It omits automatic backups.
func Files(dir string) ([]string, error) {
	if dir == "" {
		return nil, nil
	}
	return listFiles(dir, isFileName)
}

func listFiles(dir string, match func(name string) bool) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if !e.IsDir() && match(e.Name()) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, err
}

// isFileName reports whether a name is that of a snapshot, other than those that the tree has.
func isFileName(name string) bool {
	_, inTree := backup.ParseName(name)
	return !inTree && !strings.HasPrefix(name, ".") && filepath.Ext(strings.TrimSuffix(name, ".age")) == ".db"
}

// newestFile orders files by their content, because copying them to the hosts can change their dates. The revisions
// of different clusters need not be related, so their dates and origins must confirm the order.
func newestFile(files []*file) (newest *file, warnings []string, err error) {
	newest = slices.MaxFunc(files, compareFiles)
	for _, f := range files {
		sameCluster := f.Record.ID != "" && f.Record.ID == newest.Record.ID
		bothDatedByName := f.datedByName && newest.datedByName
		mayBeRollback := (bothDatedByName || isKept(newest.Path)) && f.End.Revision < newest.End.Revision
		mayBeNewer := f.Date.After(newest.Date) && (!sameCluster || mayBeRollback)
		if mayBeNewer || newest.mayHaveLost(f) {
			return nil, nil, fmt.Errorf("cannot tell whether %s or %s is the newest snapshot, because the cluster may have been "+
				"replaced or rolled back in between: set --restore-from to the file that you want", newest, f)
		}
		if f.Record.ID != newest.Record.ID {
			warnings = []string{fmt.Sprintf("the directory also has snapshots of another incarnation, such as %s", f)}
		}
	}
	return newest, warnings, nil
}

func compareFiles(a, b *file) int {
	return cmp.Or(cmp.Compare(a.End.Revision, b.End.Revision), cmp.Compare(a.End.Index, b.End.Index), cmp.Compare(a.Path, b.Path))
}

// mayHaveLost reports whether f, whose revision is at least that of old, may be of a cluster that was formed empty
// after the loss of old's cluster.
func (f *file) mayHaveLost(old *file) bool {
	unidentified := old.Record.ID == "" && !isKept(old.Path) // such as etcd's, from before a migration
	if old.Record.ID == f.Record.ID || unidentified {
		return false
	}
	_, superseded := f.Record.Supersedes[old.Record.ID]
	child := f.Record.Parent != "" && f.Record.Parent == old.Record.ID
	restored := restoresBetween(old.End.Revision, f.End.Revision) > 0
	neverUsed := old.End.Revision == 1 && f.End.Revision > 1
	return !superseded && !child && !restored && !neverUsed
}

// restoresBetween returns the distance between two revisions in margins, rounded to the nearest.
func restoresBetween(from, to int64) int64 { return (max(to-from, 0) + Margin/2) / Margin }

// skipUsedRevisions accounts for the earlier restores that the files beside the named one show. It counts whole
// margins, so that hosts agree even if each has its own snapshots of those clusters.
func (p *Plan) skipUsedRevisions(ctx context.Context) error {
	files, err := inspectDirectory(ctx, p.Stores[0].Directory, p.KeyFile)
	if err != nil {
		p.warnings = append(p.warnings, "the new revision does not account for unreadable files beside the snapshot: "+err.Error())
	}
	for _, f := range files {
		p.skippedRevisions = max(p.skippedRevisions, restoresBetween(p.Choice.Newest, f.End.Revision)*Margin)
	}
	return ctx.Err()
}

// chooseFile resolves a request for a file. It reads the stores again, to look for a claim on the file's branch.
func chooseFile(ctx context.Context, f *file, r Request) (p Plan, err error) {
	if r.To != "" {
		return p, errors.New("--restore-to does not apply to snapshot files: remove it, and set --restore-from to the file that you want")
	}
	r.Stores = slices.Clone(r.Stores)
	r.Stores[0].File = &f.File
	tree, err := r.readStores(ctx)
	if err != nil {
		return p, err
	}
	choice, err := tree.Choose(r.Request)
	return Plan{Request: r, Choice: choice, Source: choice.Head, file: f}, err
}

// fileOffer omits the file's name and date, which may differ between hosts.
func (p Plan) fileOffer() Offer {
	text := fmt.Sprintf("a snapshot file with revision %d and SHA-256 %s", p.file.End.Revision, p.file.sum)
	if p.Choice.Newest > p.file.End.Revision {
		text += fmt.Sprintf(", and backups up to revision %d", p.Choice.Newest)
	}
	if p.skippedRevisions > 0 {
		text += fmt.Sprintf(", and snapshot files beside it with revisions near %d", p.Choice.Newest+p.skippedRevisions)
	}
	return Offer{Text: text, Revision: p.Choice.Newest + p.skippedRevisions, Index: p.file.End.Index}
}
