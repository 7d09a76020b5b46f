package embed

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

// tempDirs are the directories that a temporary cluster has created. All state of its members is
// kept in them, so Close never has to tell the cluster's files from the program's, or from those of
// another cluster with the same settings. The first one contains the data directories.
type tempDirs []string

// create adds a new directory in parent, or in the default directory for temporary files if parent is empty.
func (t *tempDirs) create(parent string) (string, error) {
	dir, err := os.MkdirTemp(parent, "conclave-")
	if err != nil {
		return "", err
	}
	*t = append(*t, dir)
	return dir, nil
}

// confine changes a member's settings, so that the state which belongs to temporary data is temporary too.
// A member whose data is elsewhere needs that state at its next start, and keeps its settings.
func (t *tempDirs) confine(m *daemon.Config) error {
	if !t.contains(m.DataDir) {
		return nil
	}
	if err := t.confineHostKey(m); err != nil {
		return err
	}
	return t.confineLog(m)
}

// confineHostKey also moves the host record, which is stored beside the key. A record that outlives its
// data makes the next cluster wait for the members of this one.
func (t *tempDirs) confineHostKey(m *daemon.Config) error {
	dir, err := t.create((*t)[0])
	if err != nil {
		return err
	}
	original := m.HostKeyFile
	m.HostKeyFile = filepath.Join(dir, vault.HostKeyFile)
	if original == "" {
		return nil
	}

	key, err := certificate.ReadPrivate(original)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the member generates one
	}
	if err != nil {
		return fmt.Errorf("HostKeyFile %s: %w", original, err)
	}
	return os.WriteFile(m.HostKeyFile, key, 0o600)
}

// confineLog keeps the Raft log on the disk of WalDir.
func (t *tempDirs) confineLog(m *daemon.Config) error {
	if m.WalDir == "" || t.contains(m.WalDir) {
		return nil
	}
	dir, err := t.create(nearestExisting(m.WalDir))
	if err != nil {
		return fmt.Errorf("WalDir %s: %w", m.WalDir, err)
	}
	m.WalDir = filepath.Join(dir, "wal")
	return nil
}

// nearestExisting returns path, or its closest ancestor that exists.
func nearestExisting(path string) string {
	for {
		_, err := os.Stat(path)
		parent := filepath.Dir(path)
		if !errors.Is(err, fs.ErrNotExist) || parent == path {
			return path
		}
		path = parent
	}
}

func (t *tempDirs) contains(path string) bool {
	for _, dir := range *t {
		if relative, err := filepath.Rel(dir, path); err == nil && filepath.IsLocal(relative) {
			return true
		}
	}
	return false
}

func (t *tempDirs) remove() error {
	var errs []error
	for _, dir := range *t {
		errs = append(errs, os.RemoveAll(dir))
	}
	return errors.Join(errs...)
}
