package offline

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/etcdwal"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// Etcd is a stopped member of etcd, read from its files. While it is open, etcd cannot start
// with them.
type Etcd struct {
	ID, Cluster    uint64
	Members        []fsm.Member // sorted by id
	Authentication bool         // it is enabled
	Position       etcdwal.Position
	file           *fsm.EtcdFile
	table          map[uint64]fsm.Member // the membership while the log is replayed
}

// ReadEtcd reads the state file and the log of a member of etcd. The state file may lack writes of the log, so the
// caller compares the Position with those of the other members. Errors: fsm.ErrInUse, fsm.ErrNotSnapshot,
// etcdwal.ErrDamaged.
func ReadEtcd(state, log string) (*Etcd, error) {
	file, err := fsm.OpenEtcdFile(state)
	if err != nil {
		return nil, err
	}
	e := &Etcd{file: file, Authentication: file.Authentication}
	if err := e.read(log, filepath.Dir(state)); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return e, nil
}

// Close closes the files, so that etcd can start again.
func (e *Etcd) Close() error { return e.file.Close() }

func (e *Etcd) read(dir, snapshots string) error {
	log, err := etcdwal.Read(dir, e.file.Index)
	if err != nil {
		return err
	}

	e.Position = log.Position(etcdwal.Database{
		Dir: snapshots, Index: e.file.Index, Revision: e.file.Revision, Compacted: e.file.Compacted, Leases: e.file.Leases,
	})
	e.ID = log.Member
	e.Cluster = log.Cluster

	log.Commit = max(log.Commit, e.file.Index) // after a kill, the log lacks the latest commit index
	baseIndex, err := e.initMembership(log, snapshots)
	if err != nil {
		return err
	}
	for _, c := range log.Changes {
		if c.Index > baseIndex && c.Index <= log.Commit {
			if err := e.applyChange(c); err != nil {
				return err
			}
		}
	}
	if _, isMember := e.table[e.ID]; !isMember {
		return fmt.Errorf("member %016x of this etcd is not among the members %s: it was removed from its cluster; to reuse this host, run \"conclave member add\" on the cluster, then run \"conclave reset\" here, and start with --initial-cluster-state existing",
			e.ID, e.names())
	}

	for _, id := range slices.Sorted(maps.Keys(e.table)) {
		m := e.table[id]
		published := e.file.Members[id]
		if text := log.Published[id]; text != nil { // etcd 3.5 does not write it to the state file
			published, _ = fsm.ParseMember(text) // the member publishes itself again
		}
		m.ID = id
		if len(published.ClientURLs) > 0 {
			m.Name = published.Name
			m.ClientURLs = published.ClientURLs
		}
		e.Members = append(e.Members, m)
	}
	return nil
}

// initMembership sets the membership from which the log continues, and returns its position. That is the one in the newest
// snapshot file, or an empty one. Only if the log does not go back so far, it is the one in the state file.
func (e *Etcd) initMembership(log etcdwal.Log, snapshots string) (index uint64, err error) {
	members, index, err := etcdwal.Members(snapshots, log.Commit)
	if err != nil {
		return 0, err
	} else if len(members) == 0 {
		index = 0
	}

	if log.First > index+1 {
		e.table = maps.Clone(e.file.Members)
		return e.file.Index, nil
	}

	e.table = map[uint64]fsm.Member{}
	for id, text := range members {
		if e.table[id], err = fsm.ParseMember(text); err != nil {
			return 0, fmt.Errorf("%w: member %x in the snapshot: %w", etcdwal.ErrDamaged, id, err)
		}
	}
	return index, nil
}

// applyChange applies a change of the membership from the log. etcd validates a change only after it is
// committed, so the log also has those that it refused.
func (e *Etcd) applyChange(c etcdwal.Change) error {
	switch c.Kind {
	case etcdwal.Remove:
		delete(e.table, c.Member)
		return nil
	case etcdwal.AddVoter, etcdwal.AddLearner, etcdwal.Update:
	default:
		return fmt.Errorf("%w: the membership change in entry %d has unknown type %d", etcdwal.ErrDamaged, c.Index, c.Kind)
	}

	m, err := fsm.ParseMember(c.Context)
	if err != nil {
		return fmt.Errorf("%w: the membership change in entry %d: %w", etcdwal.ErrDamaged, c.Index, err)
	}

	known, exists := e.table[c.Member]
	_, stored := e.file.Members[c.Member]
	// Skip a change that etcd has refused.
	for id, other := range e.table {
		takenURL := slices.ContainsFunc(other.PeerURLs, func(u string) bool { return slices.Contains(m.PeerURLs, u) })
		// The limit on learners is a setting, so only the state file shows whether another one was allowed.
		surplusLearner := c.Kind == etcdwal.AddLearner && other.Learner && !stored && !e.file.Removed[c.Member]
		if id != c.Member && (takenURL || surplusLearner) {
			return nil
		}
	}

	switch promotion := len(m.PeerURLs) == 0; {
	case exists && c.Kind == etcdwal.Update:
		known.PeerURLs = m.PeerURLs
	case exists && promotion:
		known.Learner = false
	case exists || promotion || c.Kind == etcdwal.Update:
		return nil
	default:
		known = m
		known.Learner = c.Kind == etcdwal.AddLearner
	}
	e.table[c.Member] = known
	return nil
}

func (e *Etcd) names() (names []string) {
	for id := range e.table {
		names = append(names, fmt.Sprintf("%016x", id))
	}
	slices.Sort(names)
	return names
}

// Configuration returns the membership in conclave's form.
func (e *Etcd) Configuration() *conclavepb.Configuration {
	conf := &conclavepb.Configuration{}
	for _, m := range e.Members {
		conf.Servers = append(conf.Servers, &conclavepb.Server{Id: m.ID, PeerUrls: m.PeerURLs, Learner: m.Learner})
	}
	return conf
}
