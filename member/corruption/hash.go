package corruption

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

const (
	// hashCacheSize is how many hashes are kept, because members that start together ask for the
	// same one.
	hashCacheSize = 4
	// applyTimeout is how long a member waits until it has applied a revision.
	applyTimeout = 5 * time.Second
)

// A verifiedHash is a hash, and whether the records that it covers matched their checksums.
type verifiedHash struct {
	kv.Hash
	verified bool
}

// verifiedField follows the HashKVResponse of a verified hash: field 7000 with the value true. Earlier
// versions ignore it.
var verifiedField = protowire.AppendVarint(protowire.AppendTag(nil, 7000, protowire.VarintType), 1)

// hasher hashes this member's history, one revision at a time, and uses half of a core for
// it.
type hasher struct {
	host        Host
	checksummed func() bool // Config.Checksummed

	lock   chan struct{} // held while hashing; guards recent
	recent []verifiedHash
}

// hash returns the hash of the history up to a revision. With fresh it does not use a kept hash.
// Errors: kv.ErrCompacted, kv.ErrFutureRevision, fsm.ErrCopying, those of ctx.
func (h *hasher) hash(ctx context.Context, revision int64, fresh bool) (verifiedHash, error) {
	select {
	case h.lock <- struct{}{}:
		defer func() { <-h.lock }()
	case <-ctx.Done():
		return verifiedHash{}, ctx.Err()
	}

	if cached, ok := h.cached(revision); ok && !fresh {
		return cached, nil
	}

	// This member may not have applied the revision yet.
	for deadline := time.Now().Add(applyTimeout); h.host.View().KV.Rev() < revision && time.Now().Before(deadline); {
		if !wait.For(ctx, 10*time.Millisecond) {
			return verifiedHash{}, ctx.Err()
		}
	}

	// While this cluster copies another one, it has only parts of a revision.
	before := h.host.View().Following
	verified := h.checksummed != nil && h.checksummed()
	hash, err := h.host.HashHistory(revision, wait.HalfSpeed(ctx))
	sum := verifiedHash{hash, verified && h.checksummed()} // an install may have brought a legacy file
	if after := h.host.View().Following; before.Copying() || after.Copying() || !before.SameCopy(after) {
		return verifiedHash{}, fsm.ErrCopying
	}

	if err == nil {
		h.recent = append(h.recent, sum)
		h.recent = h.recent[max(0, len(h.recent)-hashCacheSize):]
	}
	return sum, err
}

func (h *hasher) cached(revision int64) (verifiedHash, bool) {
	compacted := h.host.View().KV.CompactRev()
	for _, r := range h.recent {
		if r.Revision == revision && r.CompactRev == compacted {
			return r, true
		}
	}
	return verifiedHash{}, false
}

// HashAll asks all members at the same time for the hash of their history up to a revision. With
// fresh they do not use a kept hash.
func (c *Checker) HashAll(ctx context.Context, revision int64, fresh bool) []Hashed {
	var hashes []Hashed
	for _, e := range c.host.View().Members.All() {
		if !e.Pending {
			hashes = append(hashes, Hashed{Member: e.ID, Voter: !e.Learner})
		}
	}

	var requests sync.WaitGroup
	for i := range hashes {
		requests.Go(func() {
			h, err := c.hashOf(ctx, hashes[i].Member, revision, fresh)
			hashes[i].Hash = h.Hash
			hashes[i].Verified = h.verified
			hashes[i].Err = err
		})
	}
	requests.Wait()

	for _, h := range hashes {
		if h.Err != nil {
			level := zerolog.InfoLevel
			if errors.Is(h.Err, ErrUnreachable) {
				level = zerolog.DebugLevel // repeated each minute, and lost connections are logged elsewhere
			}
			c.cfg.Log.WithLevel(level).Err(h.Err).Uint64("peer", h.Member).Int64("revision", revision).Msg("failed to compare hashes with a member")
		}
	}
	return hashes
}

// The first byte of a request for a hash. etcd's HashKVRequest follows it.
const (
	hashCached = 'k' // the answer may be a kept hash
	hashFresh  = 'f'
)

func (c *Checker) hashOf(ctx context.Context, id uint64, revision int64, fresh bool) (verifiedHash, error) {
	if id == c.cfg.ID {
		return c.hasher.hash(ctx, revision, fresh)
	}

	request, err := proto.Marshal(&pb.HashKVRequest{Revision: revision})
	if err != nil {
		return verifiedHash{}, err
	}
	mode := byte(hashCached)
	if fresh {
		mode = hashFresh
	}

	resp, err := c.host.AskHash(ctx, id, append([]byte{mode}, request...))
	if err != nil {
		return verifiedHash{}, err
	}

	var r pb.HashKVResponse
	if err := proto.Unmarshal(resp, &r); err != nil {
		return verifiedHash{}, err
	}
	hash := kv.Hash{Sum: r.Hash, Revision: r.HashRevision, CompactRev: r.CompactRevision}
	return verifiedHash{hash, bytes.Equal(r.ProtoReflect().GetUnknown(), verifiedField)}, nil
}

// Answer answers a request of another member's Checker.
func (c *Checker) Answer(ctx context.Context, request []byte) ([]byte, error) {
	var r pb.HashKVRequest
	if len(request) == 0 {
		return nil, errMalformed
	}
	if err := proto.Unmarshal(request[1:], &r); err != nil {
		return nil, err
	}

	h, err := c.hasher.hash(ctx, r.Revision, request[0] == hashFresh)
	if err != nil {
		return nil, err
	}

	resp, err := proto.Marshal(&pb.HashKVResponse{Hash: h.Sum, HashRevision: h.Revision, CompactRevision: h.CompactRev})
	if h.verified {
		resp = append(resp, verifiedField...)
	}
	return resp, err
}
