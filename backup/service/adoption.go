package service

import (
	"context"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// adoptionPollInterval is how often a member with a pending adoption checks whether the CAs exist.
const adoptionPollInterval = 250 * time.Millisecond

// AdoptedAt returns when the running cluster adopted the built-in CA, or the zero time.
func (s source) AdoptedAt() time.Time {
	if g := s.Member.View().Ledger.Trust().Adoption(); g != nil {
		return time.Unix(g.GetCreated(), 0)
	}
	return time.Time{}
}

// backUpAdoption requests a backup as soon as the CAs exist. After a restart, the keeper uses AdoptedAt instead.
func (s source) backUpAdoption(ctx context.Context, keeper *backup.Keeper) {
	for wait.For(ctx, adoptionPollInterval) {
		if !s.AdoptedAt().IsZero() {
			_, _ = keeper.Take(ctx) // the keeper logs a failure, and retries
			return
		}
	}
}
