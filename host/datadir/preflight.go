package datadir

import (
	"errors"
	"fmt"

	"github.com/conclave-kv/conclave/bootstrap"
	"github.com/conclave-kv/conclave/host/takeover"
	"github.com/conclave-kv/conclave/internal/storage/etcdwal"
	"github.com/conclave-kv/conclave/member/offline"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// EtcdPreview describes an etcd member from its files, before a takeover.
type EtcdPreview struct {
	Member, Cluster uint64
	// Running: etcd has locked its database, so the following fields are not set.
	Running        bool
	Members        []bootstrap.Member
	Learners       []uint64
	Authentication bool
	// Refusal is set if the takeover would refuse without waiting for another member.
	Refusal error
}

// AwaitsTakeOver reports whether the directory has a member of etcd whose files are all in place.
func (d *Dir) AwaitsTakeOver() bool {
	return d.NeedsTakeOver() && d.holdsEtcd() && len(etcdwal.Files(d.WAL)) > 0
}

// PreviewEtcd reads a directory that AwaitsTakeOver. It changes nothing.
func (d *Dir) PreviewEtcd() (p EtcdPreview, err error) {
	if p.Member, p.Cluster, err = etcdwal.Owner(d.WAL); err != nil {
		return p, d.takeoverError(err)
	}

	etcd, err := offline.ReadEtcd(d.StatePath(), d.WAL)
	if errors.Is(err, fsm.ErrInUse) {
		p.Running = true
		return p, nil
	} else if err != nil {
		return p, d.takeoverError(err)
	}

	id := identityOfEtcd(etcd, "", nil)
	p.Members = id.Members
	p.Learners = id.Learners
	p.Authentication = etcd.Authentication
	if step := takeover.Decide(takeover.Evidence{Self: id.TakeoverReport()}); step.Action == takeover.Refuse {
		p.Refusal = fmt.Errorf("--data-dir %q: %w", d.Path, step.Problem())
	}
	return p, etcd.Close()
}

// Identity returns the identity that TakeOver would record, with a placeholder for the hash of the database.
func (p EtcdPreview) Identity(token string, advertised []string) Identity {
	etcd := &offline.Etcd{ID: p.Member, Cluster: p.Cluster}
	for _, m := range p.Members {
		etcd.Members = append(etcd.Members, fsm.Member{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs})
	}
	id := identityOfEtcd(etcd, token, advertised)
	id.Instance = NewInstance() + OriginMark + "preview"
	return id
}

// TakeOverObstacles returns all reasons why TakeOver could not set etcd's files aside.
func (d *Dir) TakeOverObstacles() (obstacles []error) {
	for _, err := range []error{d.checkMovable(), d.checkLogMovable(), d.checkNoPKI()} {
		if err != nil {
			obstacles = append(obstacles, err)
		}
	}

	s := d.takeOverSwap()
	kept := []string{s.oldMember}
	if d.walFlag != "" {
		kept = append(kept, s.oldWAL)
	}
	for _, path := range kept {
		if exists(path) {
			obstacles = append(obstacles, fmt.Errorf("%s has the files of an earlier takeover; move that directory away", path))
		}
	}
	return obstacles
}
