package doctor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"time"

	"github.com/conclave-kv/conclave/internal/health"
)

// The advice about a file that was set aside. A file that may have the only copy of a write is never called safe.
const (
	asideInUse      = "keep it until all members are serving and the check integrity passes: a repair, recovery or takeover may need it"
	asideUnfinished = "do not delete it: it is from an unfinished restore, recovery or takeover. Start the member, or run the interrupted command again"
	asideScratch    = "safe to delete: an interrupted repair left this temporary file"
	asideValues     = "check first whether you still want a value that was reported as lost: this may be its only copy. If not, delete it"
	asideRepaired   = "check first that no disk was rolled back and no write is missing: this may be its only copy. Then delete it"
	asideEtcd       = "check first that no write from before the takeover is missing, and that you will not go back to etcd. Then delete it"
	asideRecovered  = "check first that no member runs on it, that no write is missing, and that you will not undo the recovery. Then delete it"
	asideReset      = "check first that no member runs on it, and that no write is missing: this may be its only copy. Then delete it"
)

// setAside lists the files that repairs, resets, recoveries and takeovers have left on this host.
func setAside(ctx context.Context, h Host) (f Finding) {
	var data, wal string
	for _, s := range h.Spaces() {
		switch {
		case s.Err != nil:
			return Finding{Unknown: "not checked: --" + s.Flag + " is not accessible (see the check free-space)"}
		case s.Flag == "wal-dir":
			wal = filepath.Clean(s.Path)
		default:
			data, wal = s.Path, filepath.Join(s.Path, "member", "wal")
		}
	}

	snap := filepath.Join(data, "member", "snap")
	walParent, walName := filepath.Dir(wal), regexp.QuoteMeta(filepath.Base(wal)) // also quotes for fs.Glob
	for _, kind := range []struct{ dir, pattern, advice string }{
		{snap, "db.damaged", asideRepaired}, {wal, "log-damaged", asideRepaired},
		{snap, "damaged-values.jsonl*", asideValues}, {snap, "db.salvaged", asideScratch},
		{data, "member.etcd", asideEtcd}, {walParent, walName + ".etcd", asideEtcd},
		{data, "before-recover-*", asideRecovered}, {walParent, walName + ".before-recover-*", asideRecovered},
		{data, "before-reset-*", asideReset}, {wal, "before-reset-*", asideReset},
		{data, "member.restore", asideUnfinished}, {walParent, walName + ".restore", asideUnfinished},
		{data, "recover.part", asideUnfinished}, {walParent, walName + ".recover", asideUnfinished},
	} {
		names, _ := fs.Glob(os.DirFS(kind.dir), kind.pattern) // the patterns are valid
		for _, name := range names {
			path := filepath.Join(kind.dir, name)
			advice := kind.advice
			if advice != asideUnfinished && !allIntact(h.Answers(ctx)) {
				advice = asideInUse
			}
			f.Add(health.FileSetAside.Text(fmt.Sprintf("%s (%s): %s", printable(path), sizeAndAge(path), advice)))
		}
	}
	return f
}

// allIntact reports whether this host's member and all others are serving, and report no damage.
func allIntact(answers []Answer) bool {
	return slices.ContainsFunc(answers, func(a Answer) bool { return a.Own }) && !slices.ContainsFunc(answers, func(a Answer) bool {
		if a.Member == nil || !a.Member.Raft.GetReady() || a.Member.Raft.GetCorrupt() {
			return true
		}
		return currentLeader(a.Member.Raft) == "" || len(integrity([]Member{*a.Member}).Problems) > 0
	})
}

// sizeAndAge describes a file, or a directory with its contents.
func sizeAndAge(path string) string {
	size := int64(0)
	written := time.Time{}
	err := filepath.Walk(path, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			size += info.Size()
		}
		if err == nil && info.ModTime().After(written) {
			written = info.ModTime()
		}
		return err
	})
	if err != nil {
		return fmt.Sprintf("size unknown: %v", errors.Unwrap(err))
	}
	return fmt.Sprintf("%s, last written %s ago", sizeText(size), approxDuration(max(0, time.Since(written))))
}
