package offline

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/etcdwal"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// ErrEtcdBehind: etcd's log holds requests that are not in its state file.
var ErrEtcdBehind = errors.New("etcd's WAL contains writes that are not in its database file")

// Etcd is a stopped member of etcd, read from its files. While it is open, etcd cannot start
// with them.
type Etcd struct {
	ID, Cluster    uint64
	Members        []fsm.Member // sorted by id
	Authentication bool         // it is enabled
	file           *fsm.EtcdFile
}

// OpenEtcd reads the state file and the log of a member of etcd. Errors: ErrEtcdBehind,
// fsm.ErrInUse, fsm.ErrNotSnapshot, etcdwal.ErrDamaged.
func OpenEtcd(state, log string) (*Etcd, error) {
	file, err := fsm.OpenEtcdFile(state)
	if err != nil {
		return nil, err
	}
	e := &Etcd{file: file, Authentication: file.Authentication}
	if err := e.read(log); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return e, nil
}

// Index returns the position of the state in etcd's log.
func (e *Etcd) Index() uint64 { return e.file.Index }

// Close closes the files, so that etcd can start again.
func (e *Etcd) Close() error { return e.file.Close() }

func (e *Etcd) read(dir string) error {
	log, err := etcdwal.Read(dir, e.file.Index)
	if err != nil {
		return err
	}
	if n := len(log.Requests); n > 0 {
		return fmt.Errorf("%w: %d, up to entry %d, but the file is at entry %d", ErrEtcdBehind, n, log.Requests[n-1], e.file.Index)
	}
	e.ID, e.Cluster = log.Member, log.Cluster
	for _, c := range log.Changes {
		if c.Index > log.Commit {
			break
		}
		if err := e.change(c); err != nil {
			return err
		}
	}
	if _, there := e.file.Members[e.ID]; !there {
		return fmt.Errorf("member %016x of this etcd is not among the members %s: it was removed from its cluster; to reuse this host, run \"conclave member add\" on the cluster, then start with an empty data directory and --initial-cluster-state existing",
			e.ID, e.names())
	}
	e.Members = slices.AppendSeq(e.Members, maps.Values(e.file.Members))
	slices.SortFunc(e.Members, func(a, b fsm.Member) int { return cmp.Compare(a.ID, b.ID) })
	return nil
}

// change applies a change of the membership from the log, because etcd 3.4 does not write all
// changes to the state file at once. Some may be in the file already. Applying them twice does
// no harm, because the log has all changes up to the last one.
func (e *Etcd) change(c etcdwal.Change) error {
	known, there := e.file.Members[c.Member]
	switch c.Kind {
	case etcdwal.Remove:
		delete(e.file.Members, c.Member)
		return nil
	case etcdwal.AddVoter, etcdwal.AddLearner, etcdwal.Update:
	default:
		return fmt.Errorf("%w: the membership change in entry %d has unknown type %d", etcdwal.ErrDamaged, c.Index, c.Kind)
	}
	if e.file.Removed[c.Member] {
		return nil
	}
	m, err := fsm.ParseMember(c.Context)
	if err != nil {
		return fmt.Errorf("%w: the membership change in entry %d: %w", etcdwal.ErrDamaged, c.Index, err)
	}
	switch {
	case !there:
		m.ID, m.Learner = c.Member, c.Kind == etcdwal.AddLearner
		e.file.Members[c.Member] = m
	case c.Kind == etcdwal.AddVoter: // perhaps a learner before
		known.Learner = false
		e.file.Members[c.Member] = known
	case c.Kind == etcdwal.Update:
		known.PeerURLs = m.PeerURLs
		e.file.Members[c.Member] = known
	}
	return nil
}

func (e *Etcd) names() (names []string) {
	for id := range e.file.Members {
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
