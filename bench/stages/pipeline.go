package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/raftstore/fsm"
	"github.com/conclave-kv/conclave/raftstore/wal"
)

const (
	term           = 1
	maxBatch       = 350                    // requests of this mix in the 1 MiB that fills a member's batch
	commitInterval = 100 * time.Millisecond // of member's committer
	pruneCommit    = 8192                   // compacted records that one commit removes
)

// A pipeline is the write path of one member.
type pipeline struct {
	meter
	load    *load
	batch   int
	log     *wal.Log
	machine *fsm.Machine
	results results
	servers [2]apiServer // without and with prev_kv
	index   uint64       // of the last entry
	payload []byte       // reused, as in member/proposal
}

func openPipeline(dir string, l *load, batch int) (*pipeline, error) {
	log, err := wal.Open(filepath.Join(dir, "wal"), wal.Options{})
	if err != nil {
		return nil, err
	}
	log.WriteBehind(nil)
	machine, err := fsm.Open(fsm.Options{
		Path: filepath.Join(dir, "db"), Quota: 8 << 30, PruneStep: member.PruneStep(0), PruneApart: true, Checksums: true,
	})
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}
	p := &pipeline{load: l, batch: batch, log: log, machine: machine}
	machine.SetSink(&p.results)
	return p, nil
}

func (p *pipeline) close() error {
	p.machine.Hub().Close()
	return errors.Join(p.log.Close(), p.machine.Close())
}

// encode returns the next entry. Like member/proposal, it encodes each request into a reused buffer,
// and copies that behind the header.
func encode[T proto.Message](p *pipeline, kind fsm.Kind, requests ...T) (entry []byte, err error) {
	p.payload = p.payload[:0]
	for _, r := range requests {
		if p.payload, err = fsm.AppendRequest(p.payload, kind, fsm.Origin{}, r); err != nil {
			return nil, err
		}
	}
	p.index++
	return append(fsm.AppendHeader(make([]byte, 0, len(p.payload)+64), term, p.index), p.payload...), nil
}

func (p *pipeline) store(entry []byte) error {
	return errors.Join(p.log.StoreLog(&raft.Log{Index: p.index, Term: term, Data: entry, AppendedAt: time.Now()}), p.log.Flush(p.index, nil))
}

func (p *pipeline) apply(entry []byte) error {
	p.machine.Command(p.index, term, time.Now().UnixNano(), entry)
	p.machine.Publish()
	return errors.Join(p.results.err, p.machine.Halted())
}

// execute logs and applies requests that are not part of the load.
func execute[T proto.Message](p *pipeline, kind fsm.Kind, requests ...T) error {
	entry, err := encode(p, kind, requests...)
	if err != nil {
		return err
	}
	return errors.Join(p.store(entry), p.apply(entry))
}

// fill raises the feature level, creates the objects for a run of length d, and starts the watches.
func (p *pipeline) fill(ctx context.Context, d time.Duration) error {
	p.index++
	p.machine.Configure(p.index, term, &conclavepb.Configuration{Servers: []*conclavepb.Server{{Id: 1}}})
	if err := errors.Join(
		execute(p, fsm.KindAttributes, &conclavepb.Attributes{Member: 1, Level: fsm.NewestLevel}),
		execute(p, fsm.KindFeatureLevel, &conclavepb.FeatureLevel{Level: fsm.NewestLevel}),
		execute(p, fsm.KindLeaseGrant, &pb.LeaseGrantRequest{ID: eventLease, TTL: 3600}),
	); err != nil {
		return err
	}

	var puts []*pb.PutRequest
	for put := range p.load.objects(d) {
		if puts = append(puts, put); len(puts) < 1000 {
			continue
		}
		if err := errors.Join(execute(p, fsm.KindPut, puts...), p.machine.CommitDue(), p.collect(), ctx.Err()); err != nil {
			return err
		}
		puts = puts[:0]
	}

	return errors.Join(execute(p, fsm.KindPut, puts...), p.machine.Commit(),
		p.servers[0].watch(p.machine.Hub(), p.load.watched, false), p.servers[1].watch(p.machine.Hub(), p.load.watched, true))
}

// round passes the writes of d through all stages, and compacts their history.
func (p *pipeline) round(ctx context.Context, d time.Duration) (costs, error) {
	entries := int(math.Ceil(d.Seconds() / p.load.seconds(p.batch)))
	perCommit := int(math.Ceil(commitInterval.Seconds() / p.load.seconds(p.batch)))
	requests := make([]*pb.TxnRequest, p.batch)

	for n := 1; n <= entries; n++ {
		for i := range requests {
			requests[i] = p.load.next()
		}
		err := p.write(requests)
		if err == nil && (n%perCommit == 0 || n == entries) {
			err = p.measure(committing, p.machine.Commit)
		}
		if err := errors.Join(err, p.collect(), ctx.Err()); err != nil {
			return costs{}, err
		}
	}

	if err := p.verify(); err != nil {
		return costs{}, err
	}
	if err := errors.Join(p.compact(), p.log.DeleteRange(p.log.Begin(), p.index-1)); err != nil {
		return costs{}, err
	}
	return p.take(p.load.seconds(entries * p.batch)), nil
}

// write passes one batch through the stages that each entry goes through.
func (p *pipeline) write(requests []*pb.TxnRequest) error {
	var entry []byte
	if err := p.measure(batching, func() (err error) {
		entry, err = encode(p, fsm.KindTxn, requests...)
		return err
	}); err != nil {
		return err
	}
	return errors.Join(
		p.measure(logging, func() error { return p.store(entry) }),
		p.measure(applying, func() error { return p.apply(entry) }),
		p.measure(routing, func() error { p.machine.Hub().Route(); return nil }),
		p.measure(responding, p.servers[0].receive),
		p.measure(respondingPrev, p.servers[1].receive),
	)
}

// verify checks that each stage has processed all writes.
func (p *pipeline) verify() error {
	synced, _ := p.machine.Synced().Position()
	return errors.Join(
		expect("last synced entry of the log", p.log.Durable(), p.index),
		expect("last entry in the database", synced, p.index),
		expect("revision", p.machine.View().KV.Rev(), p.load.rev),
		expect("responses", p.results.txns, p.load.writes),
		expect("failed comparisons", p.results.conflicts, p.load.conflicts),
		expect("events without prev_kv", p.servers[0].events, p.load.events),
		expect("events with prev_kv", p.servers[1].events, p.load.events),
		expect("previous values", p.servers[1].prevs, p.load.prevs),
	)
}

func expect[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s: got %v, expected %v", what, got, want)
	}
	return nil
}

// compact removes all history.
func (p *pipeline) compact() error {
	err := execute(p, fsm.KindCompact, &pb.CompactionRequest{Revision: p.load.rev})
	for more := true; more && err == nil; {
		err = errors.Join(p.measure(pruningIndex, func() error {
			for limit := p.machine.Pruned() + pruneCommit; more && p.machine.Pruned() < limit; {
				more = p.machine.Prune()
			}
			return nil
		}), p.measure(pruningDatabase, p.machine.Commit), p.collect())
	}
	removed := int(p.machine.Pruned())
	if removed == p.load.obsolete-1 { // a compaction keeps a deletion at its own revision
		removed++
	}
	return errors.Join(err,
		expect("compacted revision in the database", p.machine.CompactedOnDisk(), p.load.rev),
		expect("compacted records", removed, p.load.obsolete))
}
