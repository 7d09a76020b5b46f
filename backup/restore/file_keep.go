package restore

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

const (
	// keptPrefix starts the names of the files that Protect has taken out of a rotation.
	keptPrefix = "conclave-kept-"
	// lastSuffix ends the name of a file that is kept only until its cluster is saved again.
	lastSuffix = "-last.db"
	// maxUnreadable bounds the unreadable files that are kept of one name.
	maxUnreadable = 10
)

func isKept(path string) bool { return strings.HasPrefix(filepath.Base(path), keptPrefix) }

// Protect prepares for the new snapshot at path to replace the file beside it that is named target, and to displace
// those whose names match pattern, which may be empty. It renames those that may be the last copy of a state: the
// newest of each other incarnation, the newest from before a rollback, and unreadable ones. It deletes nothing.
func Protect(ctx context.Context, path, target, pattern string) error {
	dir := filepath.Dir(path)
	displaced, err := listFiles(dir, func(name string) bool {
		matches, _ := filepath.Match(pattern, name) // the caller has validated it
		isRotated := matches && !isKept(name) && name != filepath.Base(path)
		return name == target || isRotated
	})
	if err != nil || len(displaced) == 0 {
		return err
	}

	saved, err := inspectSaved(ctx, path)
	if err != nil {
		return err
	}

	var atRisk []*savedFile
	for _, old := range displaced {
		f, err := inspectSaved(ctx, old)
		if err != nil {
			if err := keepUnreadable(old); err != nil {
				return err
			}
		} else if !saved.covers(f) {
			f.untilNext = filepath.Base(old) == target && !saved.sameCluster(f)
			atRisk = append(atRisk, f)
		}
	}
	return keepNewest(ctx, dir, atRisk)
}

// Release deletes the file that Protect kept of a cluster when another one took its name, now that the verified and
// durable snapshot at path supersedes it. If the cluster was rolled back instead, the file stays for good. Release
// returns the remaining kept files.
func Release(ctx context.Context, path string) (kept []string, err error) {
	dir := filepath.Dir(path)
	candidates, err := listFiles(dir, func(name string) bool {
		return isKept(name) && strings.HasSuffix(name, lastSuffix) && name != filepath.Base(path)
	})
	if err != nil {
		return nil, err
	}

	if len(candidates) > 0 {
		saved, err := inspectSaved(ctx, path)
		if err != nil {
			return nil, err
		}
		for _, f := range readableFiles(ctx, candidates) {
			if err := saved.release(ctx, f); err != nil {
				return nil, err
			}
		}
	}
	return listFiles(dir, isKept)
}

func (f *savedFile) release(ctx context.Context, kept *savedFile) error {
	if !f.sameCluster(kept) {
		return nil
	}
	stem, err := kept.keptStem(ctx)
	if err != nil {
		return err
	}

	switch {
	case filepath.Base(kept.Path) != keptPrefix+stem+lastSuffix: // somebody else has named or changed it
		return nil
	case f.covers(kept):
		return os.Remove(kept.Path)
	}
	return keepAs(kept.Path, stem+".db") // the cluster will pass that revision again, with other data
}

// keepNewest keeps the files that no kept file covers.
func keepNewest(ctx context.Context, dir string, files []*savedFile) error {
	if len(files) == 0 {
		return nil
	}

	paths, err := listFiles(dir, isKept)
	if err != nil {
		return err
	}
	kept := readableFiles(ctx, paths)

	slices.SortFunc(files, func(a, b *savedFile) int { return compareFiles(&a.file, &b.file) })
	for _, f := range slices.Backward(files) {
		if slices.ContainsFunc(kept, func(k *savedFile) bool { return k.covers(f) }) {
			continue
		}

		stem, err := f.keptStem(ctx)
		if err != nil {
			return err
		}
		suffix := ".db"
		if f.untilNext {
			suffix = lastSuffix
		}
		if err := keepAs(f.Path, stem+suffix); err != nil {
			return err
		}
		kept = append(kept, f)
	}
	return nil
}

// keptStem returns the middle of a kept file's name. It depends on the content, so that concurrent schedules cannot
// overwrite each other's files.
func (f *savedFile) keptStem(ctx context.Context) (string, error) {
	sum, err := hashFile(ctx, f.Path)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("r%d-%s", f.End.Revision, sum[:16]), nil
}

// keepUnreadable keeps a file unless it is empty. It may be intact, for example if another user owns it. Any such
// file may be the last copy, so only a refusal can bound their number.
func keepUnreadable(path string) error {
	info, err := os.Stat(path)
	if err != nil || info.Size() == 0 {
		return err
	}

	earlier, err := listFiles(filepath.Dir(path), func(name string) bool {
		rest, isUnreadable := strings.CutPrefix(name, keptPrefix+"unreadable-")
		_, original, _ := strings.Cut(rest, "-")
		return isUnreadable && original == info.Name()
	})
	if err != nil {
		return err
	}
	if len(earlier) >= maxUnreadable {
		return problem.New("too-many-kept", "cannot read %q, and %d such files are already kept as %sunreadable-*", path, len(earlier), keptPrefix).With(
			problem.Do("move that file away, and repeat the command"),
			problem.Then("if your job encrypts or compresses the snapshot, let it write the result under another name"),
		)
	}
	return keepAs(path, fmt.Sprintf("unreadable-%d-%s", info.ModTime().UnixNano(), info.Name()))
}

func keepAs(path, suffix string) error {
	dir := filepath.Dir(path)
	if err := os.Rename(path, filepath.Join(dir, keptPrefix+suffix)); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}
