//go:build interop

package cluster_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	stageRounds = flag.Int("stagerounds", 4, "how often TestStages kills")
	stageSeed   = flag.Uint64("stageseed", 0, "of TestStages; 0: a new one")
)

// roundsPerCheck is the number of rounds between full comparisons.
const roundsPerCheck = 4

// stageKiller kills members in the middle of an operation, under load.
type stageKiller struct {
	t       *testing.T
	g       *group
	rng     *rand.Rand
	clients []*clientv3.Client
	hits    map[string]int // by stage, how many kills actually interrupted it
}

// Members die in the middle of a batch, a commit, a compaction, and a
// defragmentation, one, a majority, or all at once. No acknowledged write is
// lost, no member's revision goes back, and all have the same history.
func TestStages_killedInTheMiddle(t *testing.T) {
	t.Parallel()
	seed := *stageSeed
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	t.Logf("seed %d", seed)

	s := &stageKiller{t: t, g: newGroupOnDisk(t, 3, false), rng: rand.New(rand.NewPCG(seed, 1)), hits: map[string]int{}}
	s.g.Launch()
	s.g.AwaitReady()
	for _, m := range s.g.Members {
		s.clients = append(s.clients, m.Client())
		watchRevision(t, m)
	}

	l := s.g.StartLoad(heavyLoadPause)
	acks := 0
	for round := 1; round <= *stageRounds && !t.Failed(); round++ {
		s.round(l, round)
		if round%roundsPerCheck == 0 || round == *stageRounds {
			l.Stop()
			acked := l.Acknowledged()
			acks += len(acked)
			s.check(acked)
			l = s.g.StartLoad(heavyLoadPause)
		}
	}

	l.Stop()
	t.Logf("%d rounds, %d acknowledged writes, hit in the middle: %v", *stageRounds, acks, s.hits)
	for _, stage := range []string{"compaction", "defragmentation"} {
		if *stageRounds >= 12 && s.hits[stage] == 0 {
			t.Errorf("no %s was in progress when a member was killed", stage)
		}
	}
	wantSameOnDisk(t, s.g)
}

// round starts an operation, kills members during it, and restarts them.
func (s *stageKiller) round(l *testproc.Load, round int) {
	l.AwaitWrite(s.t, outageLimit)
	victims := s.victims()
	first := victims[0]

	stage := []string{"batch", "commit", "compaction", "defragmentation"}[round%4]
	switch stage {
	case "commit": // a commit starts 100 ms after the first change
		time.Sleep(time.Duration(s.rng.IntN(110)) * time.Millisecond)
	case "compaction":
		s.fill(200)
		if s.compact() {
			s.hits[stage]++
		}
		time.Sleep(time.Duration(s.rng.IntN(150)) * time.Millisecond)
	case "defragmentation":
		s.fill(100)
		s.defragment(first)
	}

	s.hits["all"]++
	s.g.Kill(victims...)
	if _, err := os.Stat(defragFile(first)); stage == "defragmentation" && err == nil {
		s.hits[stage]++
	}
	s.restart(victims)
}

// restart starts killed members, which must delete the copy of an interrupted defragmentation. The
// name does not identify that copy: a member may create a new one at once.
func (s *stageKiller) restart(killed []*member) {
	copies := map[*member]*os.File{}
	for _, m := range killed {
		if f, err := os.Open(defragFile(m)); err == nil {
			defer f.Close()
			copies[m] = f
		} else if !errors.Is(err, fs.ErrNotExist) {
			s.t.Fatal(err)
		}
		m.Launch()
	}
	for _, m := range killed {
		m.AwaitReady()
	}

	for m, f := range copies {
		info, err := f.Stat()
		if err != nil {
			s.t.Fatal(err)
		}
		if info.Sys().(*syscall.Stat_t).Nlink != 0 {
			s.t.Errorf("%s did not delete %s", m.Name, f.Name())
		}
	}
}

// victims picks one member, two, or all.
func (s *stageKiller) victims() []*member {
	all := slices.Clone(s.g.Members)
	s.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:1+s.rng.IntN(len(all))]
}

// fill writes n large values, repeatedly overwriting the same keys.
func (s *stageKiller) fill(n int) {
	client := s.g.Client()
	value := string(bytes.Repeat([]byte{byte('a' + s.rng.IntN(26))}, 50<<10))
	for i := range n {
		ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
		_, err := client.Put(ctx, fmt.Sprintf("fill/%d", i%40), value)
		cancel()
		if err != nil {
			s.t.Logf("fill: %v", err) // only the load's writes are verified
		}
	}
}

// compact starts a compaction, and reports whether the cluster accepted it.
func (s *stageKiller) compact() bool {
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
	defer cancel()
	client := s.g.Client()
	resp, err := client.Get(ctx, "nothing")
	if err == nil {
		_, err = client.Compact(ctx, resp.Header.Revision-int64(s.rng.IntN(100)))
	}
	if err != nil {
		s.t.Logf("compact: %v", err)
	}
	return err == nil
}

func defragFile(m *member) string { return filepath.Join(m.DataDir, "member", "snap", "db.defrag") }

// defragment starts a defragmentation, and returns while it is in progress or nearly done.
func (s *stageKiller) defragment(m *member) {
	client := m.Client()
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = client.Defragment(ctx, m.ClientURL()) // the member is killed before it responds
	}()
	s.t.Cleanup(func() { cancel(); <-ended })

	testkit.UntilNoError(s.t, serveTimeout, "a defragmentation to begin", func() error {
		select {
		case <-ended:
			return nil
		default:
		}
		_, err := os.Stat(defragFile(m))
		return err
	})
	time.Sleep(time.Duration(s.rng.IntN(150)) * time.Millisecond)
}

// check compares all members, and deletes the load's keys.
func (s *stageKiller) check(acked testproc.Writes) {
	for i, m := range s.g.Members {
		m.AwaitReady()
		acked.Verify(s.t, m.Name, s.clients[i])
		acked.Verify(s.t, m.Name+" (serializable read)", s.clients[i], clientv3.WithSerializable())
	}

	ctx, cancel := context.WithTimeout(s.t.Context(), 30*time.Second)
	defer cancel()
	resp, err := s.clients[0].Get(ctx, "nothing")
	if err != nil {
		s.t.Fatal(err)
	}

	var want *clientv3.HashKVResponse
	for i, m := range s.g.Members {
		if _, err := s.clients[i].Get(ctx, "nothing"); err != nil { // a linearizable read makes the member catch up
			s.t.Fatal(err)
		}
		h, err := s.clients[i].HashKV(ctx, m.ClientURL(), resp.Header.Revision)
		if err != nil {
			s.t.Fatalf("%s: %v", m.Name, err)
		}
		if want == nil {
			want = h
		}
		if h.Hash != want.Hash || h.CompactRevision != want.CompactRevision {
			s.t.Errorf("%s has the hash %v, %s %v", m.Name, h, s.g.Members[0].Name, want)
		}
	}

	alarms, err := s.clients[0].AlarmList(ctx)
	if err != nil || len(alarms.Alarms) > 0 {
		s.t.Errorf("alarms %v, %v", alarms, err)
	}
	if _, err := s.clients[0].Delete(ctx, testproc.KeyPrefix, clientv3.WithPrefix()); err != nil {
		s.t.Fatal(err)
	}
}
