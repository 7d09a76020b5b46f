package service

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/member"
	"github.com/conclave-kv/conclave/mesh"
)

// queryTimeout bounds how long the other members may take to report their newest backup.
const queryTimeout = 5 * time.Second

// source gives package backup access to this member.
type source struct {
	*Options
	restores *testRestores
}

func (s source) Leads() (bool, <-chan struct{}) {
	changed := s.Member.LeaderChanged()
	return s.Member.Leader() == s.ID, changed
}

func (s source) Save(ctx context.Context, path string) (int64, error) {
	found, err := s.Member.SaveSnapshot(ctx, path)
	return found.StoreRevision, err
}

func (s source) IsolatedSince(ctx context.Context) time.Time {
	if s.Member.Stuck() != 0 || (s.Member.Leader() != 0 && s.Sync(ctx) == nil) {
		return time.Time{}
	}
	if e, _, _ := s.Node.AppliedEntry(s.Member.View().Applied); !e.Time.IsZero() {
		return e.Time
	}
	return s.StartedAt // the entry came in a snapshot; backups run only once the member has caught up
}

func (s source) Try(ctx context.Context, path, dir string) error {
	return s.restores.run(ctx, ofSnapshot, s.Member.View().KV.IndexBytes(), func() error {
		err := s.Member.TrySnapshot(ctx, path, dir)
		if errors.Is(err, member.ErrSnapshotDiffers) {
			return fmt.Errorf("%w: %w", backup.ErrDiffers, err)
		}
		return err
	})
}

func (s source) Stored(g backup.Good) { s.Member.BackedUp(g.At) }

// Tell asks all members at once. A member that does not respond counts as knowing no backup.
// Older versions do not know the request.
func (s source) Tell(ctx context.Context, g backup.Good) (newest backup.Good) {
	payload, err := proto.Marshal(encodeBackup(g))
	if err != nil {
		return newest
	}
	s.broadcast(ctx, kindBackup, payload, func(answer []byte) {
		known, err := decodeBackup(answer)
		if err == nil && known.At.After(newest.At) {
			newest = known
		}
	})
	return newest
}

// broadcast calls all other members concurrently, and passes their answers to use as they arrive, one at a time.
func (s source) broadcast(ctx context.Context, kind mesh.Kind, payload []byte, use func(resp []byte)) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, m := range s.Member.View().Members.All() {
		if m.ID == s.ID {
			continue
		}
		wg.Go(func() {
			if resp, err := s.Mesh.Call(ctx, m.ID, kind, payload); err == nil {
				mu.Lock()
				defer mu.Unlock()
				use(resp)
			}
		})
	}
	wg.Wait()
}

func encodeBackup(g backup.Good) *conclavepb.BackupNews {
	if g.At.IsZero() {
		return &conclavepb.BackupNews{}
	}
	return &conclavepb.BackupNews{Name: g.Name.String(), Bytes: g.Size, AgeSeconds: time.Since(g.At).Seconds(), Settings: g.Settings}
}

func decodeBackup(payload []byte) (g backup.Good, err error) {
	var m conclavepb.BackupNews
	if err := proto.Unmarshal(payload, &m); err != nil || m.Name == "" {
		return g, err
	}
	name, ok := backup.ParseName(m.Name)
	if !ok {
		return g, fmt.Errorf("%q is not a valid backup name", m.Name)
	}
	return backup.Good{Name: name, Size: m.Bytes, Settings: m.Settings, At: time.Now().Add(-time.Duration(m.AgeSeconds * float64(time.Second)))}, nil
}
