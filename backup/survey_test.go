package backup

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"filippo.io/age"
	"github.com/rs/zerolog"
)

// examiningLeader is a leader whose incarnation, Examine result and snapshot duration the test controls.
type examiningLeader struct {
	permanentLeader
	store Store

	mu         sync.Mutex
	id         string
	due        bool
	examineErr error
	saveTime   time.Duration
}

func (w *examiningLeader) withLock(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *examiningLeader) Snapshots(ctx context.Context) ([]Stored, error) { return w.store.List(ctx) }

func (w *examiningLeader) Examine(context.Context, []Stored, Name) (_, _ string, due bool, err error) {
	w.withLock(func() { due, w.due, err = w.due, false, w.examineErr })
	return "", "", due, err
}

func (w *examiningLeader) Save(ctx context.Context, path string) (int64, error) {
	var d time.Duration
	w.withLock(func() { d = w.saveTime })
	time.Sleep(d)
	return w.permanentLeader.Save(ctx, path)
}

// Between two backups, the Keeper looks at the store every minute, and takes a backup if it has to.
func TestKeeper_monitorsStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := directory{path: t.TempDir()}
		m := &examiningLeader{permanentLeader: permanentLeader{simMember: simMember{sim: &simulation{start: time.Now()}}}, store: store, id: "0123456789abcdef0123456789abcdef"}
		key, err := age.GenerateX25519Identity()
		if err != nil {
			t.Fatal(err)
		}

		k := New(Options{
			To:    []age.Recipient{key.Recipient()},
			Store: store, Member: m, Examiner: m, Every: 24 * time.Hour, Keep: Keep{All: true}, Dir: filepath.Join(t.TempDir(), "b"), Cluster: 1, ID: 2, Now: time.Now, Log: zerolog.Nop(),
			Incarnation: func() (id string) { m.withLock(func() { id = m.id }); return id },
		})

		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { k.Run(ctx) })

		// after applies a change, waits, and checks whether a new backup was taken.
		after := func(event string, change func(), wantNew bool) {
			t.Helper()
			last := k.Stats().Last.Name
			m.withLock(change)
			time.Sleep(10 * time.Minute)
			if s := k.Stats(); (s.Last.Name != last) != wantNew || time.Since(s.Confirmed) > recheckInterval {
				t.Errorf("after %s: %+v", event, s)
			}
		}

		after("the start", func() {}, true)
		after("nothing", func() {}, false)
		after("a claim", func() { m.due = true }, true)
		after("a new branch", func() { m.id = "f" + m.id[1:] }, true)
		after("a deletion", func() { os.Remove(filepath.Join(store.path, k.Stats().Last.Name.String())) }, true)
		after("the loss of one byte", func() {
			path := filepath.Join(store.path, k.Stats().Last.Name.String())
			if info, err := os.Stat(path); err != nil || os.Truncate(path, info.Size()-1) != nil {
				t.Errorf("cannot truncate %s: %v", path, err)
			}
		}, true)
		after("a refusal", func() { m.due, m.examineErr = true, errSim }, false)
		after("the start of a long snapshot", func() { m.due, m.examineErr, m.saveTime = true, nil, 15*time.Minute }, false)
		after("its end", func() {}, true)
	})
}
