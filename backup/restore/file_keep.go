package restore

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/durable"
)

// keptPrefix starts the names of the files that Protect has taken out of a rotation.
const keptPrefix = "conclave-kept-"

func isKept(path string) bool { return strings.HasPrefix(filepath.Base(path), keptPrefix) }

// Protect prepares for the new snapshot at path to replace the file beside it that is named target, and to displace
// those whose names match pattern, which may be empty. It renames those that may be the last copy of a state: the
// newest of each other incarnation, the newest from before a rollback, and unreadable ones. It deletes nothing, and
// returns all kept files, including those of earlier calls.
func Protect(ctx context.Context, path, target, pattern string) (kept []string, err error) {
	dir := filepath.Dir(path)
	displaced, err := listFiles(dir, func(name string) bool {
		matches, _ := filepath.Match(pattern, name) // the caller has validated it
		isRotated := matches && !isKept(name) && name != filepath.Base(path)
		return name == target || isRotated
	})
	if err != nil {
		return nil, err
	}

	if len(displaced) > 0 {
		if err := keepUncovered(ctx, path, displaced); err != nil {
			return nil, err
		}
	}
	return listFiles(dir, isKept)
}

// keepUncovered keeps the displaced files whose state the snapshot at path may lack.
func keepUncovered(ctx context.Context, path string, displaced []string) error {
	saved, err := inspectFile(ctx, path, "")
	if err != nil {
		return err
	}

	var atRisk []*file
	for _, old := range displaced {
		f, err := inspectFile(ctx, old, "")
		if err != nil {
			if err := keepUnreadable(old); err != nil {
				return err
			}
		} else if !saved.covers(f) {
			atRisk = append(atRisk, f)
		}
	}
	return keepNewest(ctx, filepath.Dir(path), atRisk)
}

// covers reports whether f has the state of other, or a later one of the same incarnation.
func (f *file) covers(other *file) bool {
	return f.Record.ID == other.Record.ID && f.End.Revision >= other.End.Revision && f.End.Index >= other.End.Index
}

// keepNewest keeps the files that no kept file covers. The new names depend on the content, so that
// concurrent schedules cannot overwrite each other's.
func keepNewest(ctx context.Context, dir string, files []*file) error {
	if len(files) == 0 {
		return nil
	}

	paths, err := listFiles(dir, isKept)
	if err != nil {
		return err
	}
	kept, _ := inspectFiles(ctx, paths, "") // an unreadable file covers nothing

	slices.SortFunc(files, compareFiles)
	for _, f := range slices.Backward(files) {
		if slices.ContainsFunc(kept, func(k *file) bool { return k.covers(f) }) {
			continue
		}

		sum, err := hashFile(ctx, f.Path)
		if err != nil {
			return err
		}
		if err := keepAs(f.Path, fmt.Sprintf("r%d-%s.db", f.End.Revision, sum[:16])); err != nil {
			return err
		}
		kept = append(kept, f)
	}
	return nil
}

// keepUnreadable keeps a file unless it is empty. It may be intact, for example if another user owns it.
func keepUnreadable(path string) error {
	info, err := os.Stat(path)
	if err != nil || info.Size() == 0 {
		return err
	}
	return keepAs(path, fmt.Sprintf("unreadable-%d-%s", info.ModTime().UnixNano(), filepath.Base(path)))
}

func keepAs(path, suffix string) error {
	dir := filepath.Dir(path)
	if err := os.Rename(path, filepath.Join(dir, keptPrefix+suffix)); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}
