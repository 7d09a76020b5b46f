package datadir

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Occupied reports whether the directory has the data of a member of conclave or etcd, even if that is damaged or
// partly set aside.
func (d *Dir) Occupied() bool { return exists(d.StatePath()) || HasMember(d.Path) || d.ResetPending() }

// AdjacentMember returns the data directory that an operator may have meant instead of this one, or "": a subdirectory
// with a member, or the parent of a directory "member". It ignores what conclave has staged or set aside.
func (d *Dir) AdjacentMember() string {
	var candidates []string
	if path := filepath.Clean(d.Path); filepath.Base(path) == memberDir {
		candidates = append(candidates, filepath.Dir(path))
	}

	entries, _ := os.ReadDir(d.Path) // a missing directory has none
	for _, e := range entries {
		name := e.Name()
		isOwn := slices.Contains(memberEntries, name) || strings.HasPrefix(name, asidePrefix) || IsKept(name)
		if !isOwn {
			candidates = append(candidates, filepath.Join(d.Path, name))
		}
	}

	for _, path := range candidates {
		if At(path, "").Occupied() {
			return path
		}
	}
	return ""
}
