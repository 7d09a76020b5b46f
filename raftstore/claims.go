package raftstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/mesh"
)

// ErrClaimed: the member was started with another data directory before, and may have voted with it. With a
// new directory it could vote again in the same term, and elect a second leader.
var ErrClaimed = errors.New("member was started with another data directory before")

// Claims records in a file which data directory each member started with. A member's first claim is
// permanent. Claims is safe for concurrent use.
type Claims struct {
	mu      sync.Mutex
	path    string               // empty until keep is called
	known   map[uint64]string    // the instance of the data directory, by member ID
	started func(id uint64) bool // see KnowStarted; may be nil
}

// NewClaims returns an empty record without a file. Call keep before any claim.
func NewClaims() *Claims { return &Claims{known: make(map[uint64]string)} }

// LoadClaims reads the record at path. A missing file is an empty record.
func LoadClaims(path string) (*Claims, error) {
	c := &Claims{path: path, known: make(map[uint64]string)}
	raw, err := durable.ReadChecked(path)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read claims: %w", err)
	}
	if err := json.Unmarshal(raw, &c.known); err != nil {
		return nil, fmt.Errorf("read claims %s: %w", path, err)
	}
	// If a process was killed after it had renamed the file, the name may not be on the disk yet.
	if err := durable.SyncDir(filepath.Dir(path)); err != nil {
		return nil, fmt.Errorf("read claims: %w", err)
	}
	return c, nil
}

// keep stores the record at path from now on.
func (c *Claims) keep(path string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.path = path
	return c.store()
}

// KnowStarted sets a function that reports whether a member has started before. If it has, this
// member refuses its first claim, because another data directory must have made an earlier one.
func (c *Claims) KnowStarted(started func(id uint64) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.started = started
}

// Admit returns an error if a peer connects with another data directory than it started with.
func (c *Claims) Admit(h mesh.Hello) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.check(h.From, h.Instance)
}

func (c *Claims) check(id uint64, instance string) error {
	if known, ok := c.known[id]; ok && known != instance {
		return claimedError(id)
	}
	return nil
}

func claimedError(id uint64) error {
	return fmt.Errorf("member %x: %w; start it with that directory or, if that is lost, run \"conclave member readmit NAME\" with its name on the cluster, "+
		"run \"conclave reset\" on its host, and start it with the flags that readmit prints (--initial-cluster-state existing). "+
		"If a majority is refused like this, it has formed a second cluster: stop those members, and keep the data of the one that refuses them (docs/recovery.md)", id, ErrClaimed)
}

// claim records, durably, that a member starts with a data directory.
func (c *Claims) claim(id uint64, instance string) error { return c.record(id, instance, false) }

// note records a start that a majority has already recorded. It ignores KnowStarted, because the
// member may have become known in other ways since.
func (c *Claims) note(id uint64, instance string) error { return c.record(id, instance, true) }

func (c *Claims) record(id uint64, instance string, majorityRecorded bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.check(id, instance); err != nil {
		return err
	}
	if _, ok := c.known[id]; ok {
		return nil
	}
	if !majorityRecorded && c.started != nil && c.started(id) {
		return claimedError(id)
	}

	c.known[id] = instance
	if err := c.store(); err != nil {
		delete(c.known, id) // only a claim on the disk counts
		return err
	}
	return nil
}

func (c *Claims) store() error {
	raw, err := json.Marshal(c.known)
	if err != nil {
		return err
	}
	if err := durable.WriteChecked(c.path, raw, 0o600); err != nil {
		return fmt.Errorf("write claims: %w", err)
	}
	return nil
}

// codeClaimed is the code of a claim that was refused with ErrClaimed.
const codeClaimed = 1

// Serve answers the claims of peers. Call keep first.
func (c *Claims) Serve(m *Mesh) {
	m.Handle(kindClaim, func(_ context.Context, from uint64, payload []byte) ([]byte, error) {
		var claim conclavepb.Claim
		if err := proto.Unmarshal(payload, &claim); err != nil {
			return nil, err
		}
		if claim.Member != from {
			return nil, fmt.Errorf("raftstore: member %x claims to be %x", from, claim.Member)
		}
		err := c.record(claim.Member, claim.Instance, claim.Recorded)
		if errors.Is(err, ErrClaimed) {
			return nil, &mesh.CallError{Code: codeClaimed, Text: err.Error()}
		}
		return nil, err
	})
}
