package service

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// lossPollInterval is how often a member checks whether a change in its lost values requires a backup.
const lossPollInterval = 5 * time.Second

// Incomplete reports whether a file of Save lacks values.
func (source) Incomplete(path string) (bool, error) { return fsm.Incomplete(path) }

// lostValues returns the number of lost values. known is false while a backup would fail because of them,
// which is until a compaction has removed their records.
func (b *Service) lostValues() (n int, known bool) {
	view := b.Member.View()
	n = len(view.KV.Lost())
	return n, n > 0 || b.Machine.CompactedOnDisk() >= view.KV.CompactRev()
}

// backUpLosses requests a backup when a value is lost, and when the last lost value is gone. The first is
// urgent: a loss that all members accepted while they were halted is not in the log, so a replay from an
// earlier snapshot cannot get past it. The second provides a complete backup again.
func backUpLosses(ctx context.Context, lost func() (n int, known bool), take func()) {
	for before := 0; wait.For(ctx, lossPollInterval); {
		if n, known := lost(); known {
			allRecovered := n == 0 && before > 0
			if n > before || allRecovered {
				take()
			}
			before = n
		}
	}
}
