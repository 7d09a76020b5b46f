package host

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
)

// PlanAside returns what SetAside would return, and changes nothing.
func (h *Host) PlanAside() (datadir.Aside, error) {
	c := h.Config
	protected := []struct{ flag, path string }{
		{"host-key-file", config.HostKeyFile(c)},
		{"cluster-secret-file", c.ClusterSecretFile},
		{"recovery-key-file", c.RecoveryKeyFile},
		{"backup-to", config.LocalPath(c.BackupTo)},
		{"restore-from", config.LocalPath(c.RestoreFrom)},
		{"audit-log", c.AuditLog},
	}

	for _, moved := range h.Dir.MemberFiles() {
		for _, s := range protected {
			if s.path != "" && datadir.Contains(moved, s.path) {
				return datadir.Aside{}, fmt.Errorf("--%s %q is inside %s, which a reset sets aside: "+
					"move it out of that directory, and change the setting", s.flag, s.path, moved)
			}
		}
	}
	return h.Dir.PlanAside()
}

// SetAside is datadir.Dir.SetAside, but refuses to move the host's keys, backups or audit log with the data.
func (h *Host) SetAside() (datadir.Aside, error) {
	if _, err := h.PlanAside(); err != nil {
		return datadir.Aside{}, err
	}
	return h.Dir.SetAside()
}

// RecordFiles returns all host records that Membership could find, even if nothing else shows that the host has used the
// built-in CA. A damaged host record has only its Path.
func (h *Host) RecordFiles(name string) (records []*start.Record, err error) {
	named := h.recordPath(name)
	for _, path := range append([]string{named}, h.renamedMemberships(named)...) {
		switch r, err := h.loadMembership(path); {
		case errors.Is(err, fs.ErrNotExist):
		case errors.Is(err, fs.ErrPermission):
			return nil, fmt.Errorf("cannot read the host record: %w; run the command as the member's user", err)
		case err != nil:
			records = append(records, &start.Record{Path: path})
		default:
			records = append(records, r)
		}
	}
	return records, nil
}
