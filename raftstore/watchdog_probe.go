package raftstore

import (
	"context"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/mesh"
)

// These calls ask a member for one durable write to the disk of its log, or to that of its state file. The
// response is how long the write took.
const (
	kindProbeLog   mesh.Kind = 80
	kindProbeState mesh.Kind = 81
)

// diskProbe is the result of asking the other voters to write to their disks.
type diskProbe struct {
	began     time.Time
	succeeded bool          // those that have written are a quorum without this member
	took      time.Duration // the slowest write in that quorum
}

// OthersCanCommit reports whether the voters that can write to the disk of their state file right now are a
// quorum without this member, and likewise those with free space.
func (n *Node) OthersCanCommit(ctx context.Context) bool {
	return n.probeOthers(ctx, kindProbeState).succeeded && n.othersHaveSpace()
}

// probeOthers returns as soon as a quorum has written, and after two election timeouts at the latest.
func (n *Node) probeOthers(ctx context.Context, kind mesh.Kind) diskProbe {
	ctx, cancel := context.WithTimeout(ctx, 2*n.cfg.ElectionTimeout)
	defer cancel()

	type response struct {
		took time.Duration
		err  error
	}
	result := diskProbe{began: time.Now()}
	peers := n.otherVoters()
	responses := make(chan response, len(peers))
	for _, id := range peers {
		go func() {
			took, err := n.probePeer(ctx, id, kind)
			responses <- response{took, err}
		}()
	}

	// Stop when a quorum has written, or when too few responses are outstanding to reach one.
	needed := len(voters(n.configuration()))/2 + 1
	for outstanding := len(peers); needed > 0 && outstanding >= needed; outstanding-- {
		if r := <-responses; r.err == nil {
			result.took = max(result.took, r.took)
			needed--
		}
	}
	result.succeeded = needed == 0
	return result
}

// probePeer returns how long a peer took for a write.
func (n *Node) probePeer(ctx context.Context, id uint64, kind mesh.Kind) (time.Duration, error) {
	payload, err := n.cfg.Mesh.Call(ctx, id, kind, nil)
	if err != nil {
		return 0, err
	}

	var took durationpb.Duration
	err = proto.Unmarshal(payload, &took)
	return took.AsDuration(), err
}

// probeHandler serves probes one at a time, so that a hung disk blocks only one thread.
func (n *Node) probeHandler(write func() error) mesh.Handler {
	semaphore := make(chan struct{}, 1)
	return func(ctx context.Context, _ uint64, _ []byte) ([]byte, error) {
		began := time.Now()
		select {
		case semaphore <- struct{}{}:
			defer func() { <-semaphore }()
		case <-ctx.Done():
			return nil, ctx.Err()
		}

		if err := write(); err != nil {
			return nil, err
		}

		// A disk with limited bandwidth takes longer for entries than for the probe.
		took := max(time.Since(began), n.logs.Stuck(), n.logs.SyncTime())
		return proto.Marshal(durationpb.New(took))
	}
}

// probeState writes beside the state file, under a name that Recover removes after a crash.
func (n *Node) probeState() error {
	if n.cfg.State == "" {
		return nil
	}
	dir, name := filepath.Split(n.cfg.State)
	return durable.Probe(filepath.Join(dir, "."+name+intentSuffix+".tmp-probe"))
}
