package host

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// membershipDir is the directory beside the host key in which a host records that it has been a
// member. It has one file for each member name, because members on one host may share it.
const membershipDir = "membership"

// MembershipPath returns the file with the host record of a member name, or "" for a host without the
// built-in CA, which has no host key.
func (h *Host) MembershipPath(name string) string {
	if builtIn, err := h.UsesBuiltInCA(); err != nil || !builtIn || h.OldPeersOpen() {
		return ""
	}
	return h.recordPath(name)
}

func (h *Host) recordPath(name string) string {
	return filepath.Join(filepath.Dir(config.HostKeyFile(h.Config)), membershipDir, url.PathEscape(name)+".json")
}

// Membership returns the host record for a member name, or else for its data directory. It returns nil
// if the host has never been a member.
func (h *Host) Membership(name string) (*start.Record, error) {
	return h.findMembership(h.MembershipPath(name))
}

func (h *Host) findMembership(path string) (found *start.Record, _ error) {
	if path == "" {
		return nil, nil
	}
	for _, path := range append([]string{path}, h.renamedMemberships(path)...) {
		switch r, err := h.loadMembership(path); {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return nil, fmt.Errorf("cannot tell whether this host has been a cluster member: read %s: %w; "+
				"if its former cluster no longer exists, run \"conclave reset --forget-cluster\" with this member's flags", path, err)
		case found == nil, r.Instance == found.Instance && r.StartCount > found.StartCount: // a crash can leave both names
			found = r
		}
	}
	return found, nil
}

// loadMembership reads one host record, and sets the fields that are not stored.
func (h *Host) loadMembership(path string) (*start.Record, error) {
	r, err := readMembership(path)
	if err != nil {
		return nil, err
	}
	r.Path = path
	if r.DataDir != "" && r.DataDir != absolute(h.Dir.Path) {
		r.InUse = !sameFile(r.DataDir, h.Dir.Path) && pki.MemberRuns(r.DataDir)
		if datadir.HasMember(r.DataDir) {
			r.Unused = r.DataDir
		}
	}
	return &r, nil
}

// renamedMemberships returns the host records of this data directory, except the one at path. A directory that was moved
// or copied is recognized by its instance ID.
func (h *Host) renamedMemberships(path string) (paths []string) {
	instance := h.Recorded().Instance
	entries, _ := os.ReadDir(filepath.Dir(path)) // it is missing before the first host record
	for _, e := range entries {
		other := filepath.Join(filepath.Dir(path), e.Name())
		m, err := readMembership(other)
		if err != nil || other == path {
			continue
		}
		knowsInstance := instance != "" && (m.Instance == instance || slices.Contains(m.Former, instance))
		if knowsInstance || m.DataDir == absolute(h.Dir.Path) {
			paths = append(paths, other)
		}
	}
	return paths
}

func sameFile(a, b string) bool {
	first, _ := os.Stat(a)
	second, _ := os.Stat(b)
	return os.SameFile(first, second) // false for nil
}

func readMembership(path string) (m start.Record, err error) {
	raw, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(raw, &m)
	}
	return m, err
}

// SaveMembership writes the result of start.NextRecord to path, if it has changed.
func (h *Host) SaveMembership(path string, members *fsm.Members, hadLeader bool) error {
	var peers []bootstrap.Member
	for _, m := range members.All() {
		if m.ID != h.ID.MemberID {
			peers = append(peers, bootstrap.Member{ID: m.ID, PeerURLs: h.CurrentURLs(m.PeerURLs)})
		}
	}

	e := h.Evidence()
	e.Record, _ = h.findMembership(path) // a damaged host record is replaced
	next := start.NextRecord(e, peers, hadLeader)
	if next == nil {
		return nil
	}
	return h.writeMembership(path, next)
}

func (h *Host) writeMembership(path string, record *start.Record) error {
	raw, err := json.Marshal(record)
	if err != nil {
		return err
	}
	if old, _ := os.ReadFile(path); strings.TrimSpace(string(old)) == string(raw) {
		return nil
	}

	if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	err = durable.WriteFile(path, append(raw, '\n'), 0o600)

	// Once the new record is stored, remove those under the member's former names.
	for _, old := range h.renamedMemberships(path) {
		if r, _ := h.loadMembership(old); err == nil && r != nil && !r.InUse {
			err = os.Remove(old)
		}
	}
	return err
}
