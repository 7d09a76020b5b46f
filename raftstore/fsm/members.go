package fsm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/copies"
	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// Member is one member of the cluster, as the replicated state has it.
type Member struct {
	ID         uint64
	Name       string // empty until the member has published it
	PeerURLs   []string
	ClientURLs []string
	Learner    bool
	Pending    bool   // added as a voter, but has no vote yet
	Level      uint32 // the highest feature level it understands; 0 until that is published
	MayRejoin  bool   // autopilot is about to remove it; see Former.MayRejoin
}

// Started reports whether the member has ever run as a part of the cluster.
func (e Member) Started() bool { return e.Name != "" }

// Members is the immutable member table, sorted by id.
type Members struct {
	list    []Member
	removed map[uint64]Former
	size    targetSize
	copies  []copies.Rejection
}

// Former describes a removed member. All fields are zero if an earlier version stored the removal.
type Former struct {
	Name     string   `json:"name,omitempty"`
	PeerURLs []string `json:"peerURLs"`
	Learner  bool     `json:"isLearner,omitempty"`
	At       uint64   `json:"index"` // of the first membership without it
	// MayRejoin: autopilot has removed it, and no member has had its address since.
	MayRejoin bool `json:"mayRejoin,omitempty"`
}

// All returns the members sorted by id. The caller must not change them.
func (m *Members) All() []Member { return m.list }

// Get returns the member with an id.
func (m *Members) Get(id uint64) (Member, bool) {
	i, found := slices.BinarySearchFunc(m.list, id, func(e Member, id uint64) int { return cmp.Compare(e.ID, id) })
	if !found {
		return Member{}, false
	}
	return m.list[i], true
}

// Awaited returns the IDs of the members that have never started.
func (m *Members) Awaited() (ids []uint64) {
	for _, e := range m.list {
		if !e.Started() {
			ids = append(ids, e.ID)
		}
	}
	return ids
}

// Removed reports whether the member with an id was removed. The id is never used again.
func (m *Members) Removed(id uint64) bool {
	_, removed := m.removed[id]
	return removed
}

// Formers returns the removed members by id. The caller must not change them.
func (m *Members) Formers() map[uint64]Former { return m.removed }

// LastRemoved returns the member that was removed last among those that match.
func (m *Members) LastRemoved(matches func(Former) bool) (last Former, found bool) {
	for _, f := range m.removed {
		if f.At > last.At && matches(f) {
			last = f
			found = true
		}
	}
	return last, found
}

// configure returns the table after a membership entry at an index. It keeps the attributes that
// members have published.
func (m *Members) configure(index uint64, conf *conclavepb.Configuration) *Members {
	next := &Members{removed: make(map[uint64]Former, len(m.removed)), size: m.size}
	maps.Copy(next.removed, m.removed)
	for _, s := range conf.Servers {
		known, _ := m.Get(s.Id)
		next.list = append(next.list, Member{
			ID: s.Id, PeerURLs: s.PeerUrls, Learner: s.Learner, Pending: s.Pending,
			Name: known.Name, ClientURLs: known.ClientURLs, Level: known.Level, MayRejoin: known.MayRejoin,
		})
	}
	slices.SortFunc(next.list, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })

	for _, old := range m.list {
		if _, stays := next.Get(old.ID); !stays {
			next.removed[old.ID] = Former{Name: old.Name, PeerURLs: old.PeerURLs, Learner: old.Learner, At: index, MayRejoin: old.MayRejoin}
		}
	}
	next.endRejoins()
	next.copies = slices.DeleteFunc(slices.Clone(m.copies), func(r copies.Rejection) bool { return next.Removed(r.Member) })
	return next
}

// applyAttributes stores what a member has published. The response has the attributes that it replaces.
func (m *Machine) applyAttributes(a *conclavepb.Attributes) Result {
	old, _ := m.members.Get(a.Member)
	m.members = m.members.publish(a)
	m.changed.members = m.members
	return Result{Response: &conclavepb.Attributes{Member: old.ID, Name: old.Name, ClientUrls: old.ClientURLs, Level: old.Level}}
}

// publish returns the table after a member has published its name, client URLs and level. It
// ignores a member that was removed meanwhile.
func (m *Members) publish(a *conclavepb.Attributes) *Members {
	next := &Members{list: slices.Clone(m.list), removed: m.removed, size: m.size, copies: m.copies}
	for i := range next.list {
		if next.list[i].ID == a.Member {
			next.list[i].Name = a.Name
			next.list[i].ClientURLs = a.ClientUrls
			next.list[i].Level = a.Level
		}
	}
	return next
}

// memberRow is a member in the form of etcd's buckets.
type memberRow struct {
	ID         uint64   `json:"id"`
	PeerURLs   []string `json:"peerURLs"`
	Learner    bool     `json:"isLearner,omitempty"`
	Name       string   `json:"name,omitempty"`
	ClientURLs []string `json:"clientURLs,omitempty"`
	Level      uint32   `json:"conclaveLevel,omitempty"` // etcd ignores it
	MayRejoin  bool     `json:"conclaveMayRejoin,omitempty"`
}

// write stores the table in etcd's buckets members and members_removed.
func (m *Members) write(tx *bbolt.Tx) error {
	for id, f := range m.removed {
		key := []byte(strconv.FormatUint(id, 16))
		if err := digest.Delete(tx, bucketMembers, key); err != nil {
			return err
		}
		value, err := f.row()
		if err != nil {
			return err
		}
		if err := digest.Put(tx, bucketMembersRemoved, key, value); err != nil {
			return err
		}
	}

	for _, e := range m.list {
		value, err := json.Marshal(memberRow{
			ID: e.ID, PeerURLs: e.PeerURLs, Learner: e.Learner, Name: e.Name, ClientURLs: e.ClientURLs, Level: e.Level, MayRejoin: e.MayRejoin,
		})
		if err != nil {
			return err
		}
		if err := digest.Put(tx, bucketMembers, []byte(strconv.FormatUint(e.ID, 16)), value); err != nil {
			return err
		}
	}

	if err := writeCopies(tx, m.copies); err != nil {
		return err
	}
	return writeSize(tx, m.size)
}

// removedValue is the value that etcd and earlier versions store for a removed member. They
// never read it.
var removedValue = []byte("removed")

func (f Former) row() ([]byte, error) {
	if f.At == 0 {
		return removedValue, nil
	}
	return json.Marshal(f)
}

// loadMembers reads the table. The members come from the stored membership, and their attributes
// from etcd's buckets.
func loadMembers(tx *bbolt.Tx, conf *conclavepb.Configuration) (*Members, error) {
	m := &Members{removed: make(map[uint64]Former), size: loadSize(tx)}
	if raw := conclaveValue(tx, keyCopies); raw != nil {
		if err := json.Unmarshal(raw, &m.copies); err != nil {
			return nil, fmt.Errorf("read rejected copies: %w", err)
		}
	}
	if conf != nil {
		m = m.configure(0, conf)
	}

	err := tx.Bucket(bucketMembers).ForEach(func(k, v []byte) error {
		var row memberRow
		if err := json.Unmarshal(v, &row); err != nil {
			return fmt.Errorf("member %s: %w", k, err)
		}
		m = m.publish(&conclavepb.Attributes{Member: row.ID, Name: row.Name, ClientUrls: row.ClientURLs, Level: row.Level})
		m = m.withRejoin(row.ID, row.MayRejoin)
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read members: %w", err)
	}

	return m, tx.Bucket(bucketMembersRemoved).ForEach(func(k, v []byte) error {
		id, err := strconv.ParseUint(string(k), 16, 64)
		if err != nil {
			return fmt.Errorf("read removed members: %w", err)
		}
		var f Former
		if json.Unmarshal(v, &f) != nil {
			f = Former{} // the id is enough
		}
		m.removed[id] = f
		return nil
	})
}
