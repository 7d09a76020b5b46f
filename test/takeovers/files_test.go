//go:build interop

package takeovers_test

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Directories in a member's home.
const (
	dataDir = "data"
	walDir  = "wal"
)

// Directories in dataDir.
const (
	stagingDir = "member.restore"
	keptDir    = "member.etcd"
)

// listFiles describes a data directory and, if the scenario has one, a log directory on all members.
// It uses modification times, because etcd preallocates 64 MB for each log file.
func (c *cluster) listFiles(data, wal string) string {
	dirs := []string{data}
	if c.WALDir {
		dirs = append(dirs, wal)
	}

	var list strings.Builder
	for _, m := range c.members {
		describe := func(path string, entry fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			info, err := entry.Info()
			if err != nil {
				return err
			}
			if entry.IsDir() {
				fmt.Fprintln(&list, m.name, path, info.Mode())
			} else {
				fmt.Fprintln(&list, m.name, path, info.Mode(), info.Size(), info.ModTime())
			}
			return nil
		}

		for _, dir := range dirs {
			if err := fs.WalkDir(os.DirFS(filepath.Join(m.home, dir)), ".", describe); err != nil {
				c.t.Fatalf("%s of %s: %v", dir, m.name, err)
			}
		}
	}
	return list.String()
}
