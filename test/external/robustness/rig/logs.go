//go:build linux

package rig

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/conclave-kv/conclave/test/diskdamage"
)

// saveLog copies a member's log, before a fault can remove entries from it. It copies the segments
// without their list. A truncation changes only the list until a whole segment is obsolete, so
// wal.Examine finds the truncated entries in the copy too.
func (c *Cluster) saveLog(m *member) error {
	files, err := diskdamage.ReadImage(filepath.Join(m.files, "member", "wal"))
	if err != nil {
		return err
	}
	segments := diskdamage.Image{}
	for name, content := range files {
		if filepath.Ext(name) == ".wal" && filepath.Dir(name) == "." {
			content.Size = min(content.Size, int64(len(content.Data))+4096)
			segments[name] = content
		}
	}
	dir := filepath.Join(c.dir, fmt.Sprintf("%s-log-%d", m.Name, len(c.logs)))
	c.logs = append(c.logs, dir)
	return errors.Join(segments.Write(dir), os.MkdirAll(dir, 0o700)) // an install leaves no segment
}

// Logs returns, after Stop, directories that together hold every committed entry. For conclave, each
// is the log of one member at one moment, to be read with wal.Examine. For etcd, they are the data
// directories.
func (c *Cluster) Logs() (dirs []string) {
	if c.o.Etcd == "" {
		return c.logs
	}
	for _, m := range c.all {
		dirs = append(dirs, m.files)
	}
	return dirs
}
