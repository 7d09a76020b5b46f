package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/raftstore/mesh"
)

// takeTimeout bounds how long a client waits for a backup. The backup itself continues.
const takeTimeout = 12 * time.Hour

// serveTake lets clients request a backup. If the members share a store, the leader takes it.
func (b *backups) serveTake(keeper *backup.Keeper, own bool) {
	here := func(ctx context.Context) (*conclavepb.TakeBackupResponse, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(b.scheduling, cancel)()

		g, err := keeper.Take(ctx)
		if err != nil && b.scheduling.Err() != nil {
			return nil, member.ErrStopped
		} else if err != nil {
			return nil, fmt.Errorf("backup failed: %w", err)
		}
		return &conclavepb.TakeBackupResponse{Name: g.Name.String(), Revision: g.Name.Revision, Bytes: g.Size}, nil
	}

	b.source.mesh.Handle(kindTakeBackup, func(ctx context.Context, _ uint64, _ []byte) ([]byte, error) {
		r, err := here(ctx)
		if err != nil {
			return nil, err
		}
		return proto.Marshal(r)
	})

	take := func(ctx context.Context) (*conclavepb.TakeBackupResponse, error) {
		ctx, cancel := context.WithTimeout(ctx, takeTimeout)
		defer cancel()

		leader := b.source.member.Leader()
		switch {
		case own || leader == b.host.ID.MemberID:
			return here(ctx)
		case leader == 0:
			return nil, member.ErrNoLeader
		}

		answer, err := b.source.mesh.Call(ctx, leader, kindTakeBackup, nil)
		if failed, ok := errors.AsType[*mesh.CallError](err); ok && failed.Code == mesh.CodeNoHandler {
			return nil, errors.New("the leader has no --backup-to, or runs a version that cannot take a backup on request")
		} else if err != nil {
			return nil, err
		}
		r := new(conclavepb.TakeBackupResponse)
		return r, proto.Unmarshal(answer, r)
	}
	b.take.Store(&take)
}

// taker returns api.Options.TakeBackup, which is nil without --backup-to.
func (b *backups) taker() takeFunc {
	if b.take.Load() == nil {
		return nil
	}
	return func(ctx context.Context) (*conclavepb.TakeBackupResponse, error) { return (*b.take.Load())(ctx) }
}
