package service

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/mesh"
)

// takeTimeout bounds how long a client waits for a backup. The backup itself continues.
const takeTimeout = 12 * time.Hour

type takeFunc = func(context.Context) (*conclavepb.TakeBackupResponse, error)

// serveTake lets clients request a backup. If the members share a store, the leader takes it.
func (b *Service) serveTake(keeper *backup.Keeper, perMemberStore bool) {
	takeLocally := func(ctx context.Context) (*conclavepb.TakeBackupResponse, error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(b.scheduling, cancel)()

		saved, err := keeper.Take(ctx)
		if err != nil && b.scheduling.Err() != nil {
			return nil, member.ErrStopped
		} else if err != nil {
			return nil, fmt.Errorf("backup failed: %w", err)
		}
		return &conclavepb.TakeBackupResponse{Name: saved.Name.String(), Revision: saved.Name.Revision, Bytes: saved.Size}, nil
	}

	b.Mesh.Handle(kindTakeBackup, func(ctx context.Context, _ uint64, _ []byte) ([]byte, error) {
		r, err := takeLocally(ctx)
		if err != nil {
			return nil, err
		}
		return proto.Marshal(r)
	})

	take := func(ctx context.Context) (*conclavepb.TakeBackupResponse, error) {
		ctx, cancel := context.WithTimeout(ctx, takeTimeout)
		defer cancel()

		leader := b.Member.Leader()
		switch {
		case perMemberStore || leader == b.ID:
			return takeLocally(ctx)
		case leader == 0:
			return nil, member.ErrNoLeader
		}

		payload, err := b.Mesh.Call(ctx, leader, kindTakeBackup, nil)
		if callErr, ok := errors.AsType[*mesh.CallError](err); ok && callErr.Code == mesh.CodeNoHandler {
			return nil, errors.New("the leader is still starting, has no --backup-to, or runs a version that cannot take a backup on request")
		} else if err != nil {
			return nil, err
		}
		r := new(conclavepb.TakeBackupResponse)
		return r, proto.Unmarshal(payload, r)
	}
	b.take.Store(&take)
}

// Take takes a backup now. It requires SetUp to have succeeded, or Retry to have been called.
func (b *Service) Take(ctx context.Context) (*conclavepb.TakeBackupResponse, error) {
	return (*b.take.Load())(ctx)
}
