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
	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/host/config"
	"github.com/conclave-kv/conclave/internal/host/datadir"
	"github.com/conclave-kv/conclave/internal/host/start"
	"github.com/conclave-kv/conclave/internal/storage/copies"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// membershipDir is the directory beside the host key in which a host records that it has been a
// member. It has one file for each member name, because members on one host may share it.
const membershipDir = "membership"

// maxFormer bounds membership.Former.
const maxFormer = 64

// membership is the file of a start.Record. After the loss of the data directory, it keeps the host from
// founding a second cluster, and from joining another one.
type membership struct {
	start.Record
	// DataDir identifies the record if the host's default name has changed with its address.
	DataDir string `json:"data_dir,omitempty"`
	// Instance, StartCount and PeerURLs are those of the data directory when it wrote the record.
	Instance   string   `json:"instance,omitempty"`
	StartCount uint64   `json:"start_count,omitempty"`
	PeerURLs   []string `json:"peer_urls,omitempty"`
	// Former are the instances that this host had before it joined the same cluster again, the latest last.
	Former []string `json:"former,omitempty"`
	// Empty says that the member founded its cluster without any data of the ancestors.
	Empty bool `json:"empty,omitempty"`
}

// MembershipPath returns the file with the record of a member name, or "" for a host without the
// built-in CA, which has no host key.
func (h *Host) MembershipPath(name string) string {
	if own, err := h.UsesBuiltInCA(); err != nil || !own {
		return ""
	}
	return filepath.Join(filepath.Dir(config.HostKeyFile(h.Config)), membershipDir, url.PathEscape(name)+".json")
}

// Membership returns this host's record for a member name, or else for its data directory. It returns nil
// if the host has never been a member.
func (h *Host) Membership(name string) (*start.Record, error) {
	m, err := h.findMembership(name)
	if m == nil {
		return nil, err
	}
	return &m.Record, nil
}

// RecordSince returns start.Directory.Since.
func (h *Host) RecordSince() *start.Record {
	m, _ := h.findMembership(h.ID.Name) // the member replaces a damaged record
	own, id := absolute(h.Dir.Path), h.Recorded()
	if m == nil || m.Empty && slices.Contains(m.Ancestors, id.Incarnation) { // for example, the host has booted once without its volume
		return nil
	}
	sameInstance, former := m.Instance == id.Instance, slices.Contains(m.Former, id.Instance)
	if m.DataDir == own {
		m.RolledBack = former || sameInstance && id.StartCount < m.StartCount
		return &m.Record
	}
	// An operator switches directories on purpose by a move, a restore, a recovery or its undo.
	moved := m.Instance == "" || sameInstance && id.StartCount >= m.StartCount
	isNew := !id.Started || id.Recovered != nil && id.Starts == ""
	undoes := filepath.Dir(own) == m.DataDir && datadir.IsKept(own)
	undone := id.Recovered != nil && m.DataDir == filepath.Join(own, id.Recovered.Kept)
	sameAddress := bootstrap.SpelledAlike(m.PeerURLs, h.ID.PeerURLs) || bootstrap.SpelledAlike(m.PeerURLs, id.PeerURLs) // now, or at its last start
	beside := !sameInstance && !former && !sameAddress                                                                  // such as a drill on other ports
	if !undone && (moved || isNew || undoes || beside) {
		return nil
	}
	m.Unused = m.DataDir // even if its disk is not mounted
	return &m.Record
}

func (h *Host) findMembership(name string) (*membership, error) {
	path := h.MembershipPath(name)
	if path == "" {
		return nil, nil
	}
	for _, path := range append([]string{path}, h.renamedMemberships(path)...) {
		switch m, err := readMembership(path); {
		case err == nil:
			m.Path = path
			if m.DataDir != "" && m.DataDir != absolute(h.Dir.Path) && datadir.HasMember(m.DataDir) {
				m.Unused = m.DataDir
			}
			return &m, nil
		case !errors.Is(err, fs.ErrNotExist):
			return nil, fmt.Errorf("cannot tell whether this host has been a cluster member: read %s: %w; if its former cluster no longer exists, delete that file", path, err)
		}
	}
	return nil, nil
}

// renamedMemberships returns the records of this data directory, except the one at path.
func (h *Host) renamedMemberships(path string) (paths []string) {
	entries, _ := os.ReadDir(filepath.Dir(path)) // it is missing before the first record
	for _, e := range entries {
		other := filepath.Join(filepath.Dir(path), e.Name())
		if m, err := readMembership(other); err == nil && other != path && m.DataDir == absolute(h.Dir.Path) {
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

func readMembership(path string) (m membership, err error) {
	raw, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(raw, &m)
	}
	return m, err
}

// SaveMembership writes the record to path, if it has changed. A drill on a member's host leaves the member's record alone.
// So does a start from another used directory until it has had a leader: it may be the wrong one, and has no new writes.
func (h *Host) SaveMembership(path string, members *fsm.Members, hadLeader bool) error {
	id := h.Recorded()
	now := membership{
		Record: start.Record{Cluster: id.Cluster()}, DataDir: absolute(h.Dir.Path), Instance: id.Instance, StartCount: id.StartCount, PeerURLs: h.ID.PeerURLs,
		Empty: id.Origin == nil && id.Predecessor == "" && id.Recovered == nil && !id.Joining,
	}
	if old, _ := h.findMembership(h.ID.Name); old != nil { // a damaged record is replaced
		now.Former = old.Former
		rejoined := id.Joining && old.ClusterID == id.ClusterID && (id.Incarnation == "" || id.Incarnation == old.Incarnation)
		if rejoined && old.Instance != "" && old.Instance != id.Instance {
			now.Former = append(old.Former[max(0, len(old.Former)+1-maxFormer):], old.Instance)
		}
	}
	if old, err := readMembership(path); err == nil && old.DataDir != now.DataDir {
		drill := pki.MemberRuns(old.DataDir) && !sameFile(old.DataDir, now.DataDir) || id.Origin != nil && id.Origin.Copy && datadir.HasMember(old.DataDir)
		usedBefore := id.Starts != copies.Current(id.Starts)
		if drill || !hadLeader && usedBefore && old.Instance != id.Instance {
			return nil
		}
	}
	for _, m := range members.All() {
		if m.ID != h.ID.MemberID {
			now.Peers = append(now.Peers, bootstrap.Member{ID: m.ID, PeerURLs: m.PeerURLs})
		}
	}
	raw, err := json.Marshal(now)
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
	for _, old := range h.renamedMemberships(path) {
		if err == nil {
			err = os.Remove(old)
		}
	}
	return err
}
