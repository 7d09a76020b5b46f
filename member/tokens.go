package member

import (
	"sync"
	"time"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

const (
	// tokenRenewInterval is how often the lifetime of used tokens is extended, of many at once.
	tokenRenewInterval = time.Second
	// maxUsedTokens bounds the tokens that wait for that. Further ones wait for their next use.
	maxUsedTokens = 10_000
)

// usedTokens collects tokens that are used after half of their lifetime.
type usedTokens struct {
	mu   sync.Mutex
	used map[auth.TokenHash]struct{}
	wake chan struct{}
}

func newUsedTokens() *usedTokens {
	return &usedTokens{used: make(map[auth.TokenHash]struct{}), wake: make(chan struct{}, 1)}
}

func (u *usedTokens) markUsed(h auth.TokenHash) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.used) < maxUsedTokens {
		u.used[h] = struct{}{}
		wait.Signal(u.wake)
	}
}

// drain returns the collected tokens and removes them.
func (u *usedTokens) drain() [][]byte {
	u.mu.Lock()
	defer u.mu.Unlock()
	hashes := make([][]byte, 0, len(u.used))
	for h := range u.used {
		hashes = append(hashes, h[:])
	}
	clear(u.used)
	return hashes
}

// renewTokens extends the lifetime of used tokens until the member stops. If that fails for a
// token, its next use tries again.
func (m *Member) renewTokens() {
	for {
		select {
		case <-m.tokens.wake:
		case <-m.ctx.Done():
			return
		}
		now := time.Now()
		err := m.proposeInternal(m.ctx, fsm.KindTokenRenew, &conclavepb.TokenRenew{
			Hashes: m.tokens.drain(), Deadline: now.Add(m.tokenTTL()).UnixMilli(), Now: now.UnixMilli(),
		})
		if err != nil && m.ctx.Err() == nil {
			m.cfg.Log.Warn().Err(err).Msg("token renewal failed; retrying")
		}
		if !wait.For(m.ctx, tokenRenewInterval) {
			return
		}
	}
}
