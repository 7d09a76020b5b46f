package snapshot

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

const protectFlag = "protect"

// checkProtect rejects a --protect that could not protect anything.
func checkProtect(c *cli.Context, file *snapshotFile) error {
	if !c.IsSet(protectFlag) {
		return nil
	}
	pattern := c.String(protectFlag)
	if _, err := filepath.Match(pattern, ""); err != nil || pattern == "" || strings.Contains(pattern, "/") {
		return fmt.Errorf("invalid --protect %q: specify a file name or a pattern, without a directory", pattern)
	}
	if file.tempPath == "" {
		return errors.New("--protect requires saving to a regular file")
	}
	return nil
}

// protectEarlier protects the target and the files of --protect. It runs once the new snapshot is complete, and
// before that replaces any file.
func protectEarlier(c *cli.Context, file *snapshotFile) error {
	if err := restore.Protect(c.Context, file.tempPath, filepath.Base(file.path), c.String(protectFlag)); err != nil {
		return fmt.Errorf("nothing was saved: protect the earlier snapshots: %w", err)
	}
	return nil
}

// releaseEarlier deletes the kept file that the saved one supersedes, and lists the others.
func releaseEarlier(c *cli.Context, file *snapshotFile) {
	kept, err := restore.Release(c.Context, file.path)
	if err != nil {
		session.Warn(c, fmt.Sprintf("cannot check the files conclave-kept-*: %v", err))
	}
	for _, path := range kept {
		session.Warn(c, fmt.Sprintf("keeping %q, which may be the last snapshot from before the cluster was lost, restored or rolled back; "+
			"delete it only if the cluster has all the data that you need", path))
	}
}
