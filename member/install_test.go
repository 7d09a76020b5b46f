package member

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// putEntry is a log entry of one put.
func putEntry(t *testing.T, term, batch uint64, key string) []byte {
	t.Helper()
	data, err := fsm.AppendRequest(fsm.AppendHeader(nil, term, batch), fsm.KindPut, fsm.Origin{}, &pb.PutRequest{Key: []byte(key)})
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// sendState applies the entries to another machine, from index 2 on in term 5, and writes its state file to
// path.
func sendState(t *testing.T, path string, conf *conclavepb.Configuration, entries ...[]byte) {
	t.Helper()
	sender, err := fsm.Open(fsm.Options{Path: filepath.Join(t.TempDir(), "db"), Quota: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer sender.Close()

	sender.Configure(1, 1, conf)
	for i, e := range entries {
		sender.Command(uint64(i+2), 5, 0, e)
	}
	sender.Publish()
	if err := sender.Commit(); err != nil {
		t.Fatal(err)
	}

	s, err := sender.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := s.WriteTo(f); err != nil {
		t.Fatal(err)
	}
}

// isClosed reports whether a channel is closed.
func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// An installed state wakes everything that waits for a change, and the proposer learns its
// term, so that it does not propose batches again that the state may contain.
func TestInstall_wakes(t *testing.T) {
	f := newFixtures(t, 1)[0]
	changed := f.Changed()
	f.committer.mu.Lock()
	committed := f.committer.committed
	f.committer.mu.Unlock()

	part := filepath.Join(f.dir, "part")
	sendState(t, part, f.conf, putEntry(t, 5, 99, "a"), putEntry(t, 5, 100, "b"))
	p, err := f.machine.Prepare(part)
	if err != nil {
		t.Fatal(err)
	}

	drain := p.Install()
	if err := drain(); err != nil {
		t.Fatal(err)
	}

	if term := f.proposer.OpenedTerm(); term != 5 {
		t.Errorf("the proposer knows term %d, the installed state is of term 5", term)
	}
	if !isClosed(changed) || !isClosed(committed) {
		t.Error("a caller that waits for members, ledger or the state file was not woken")
	}
}

// Reads continue while the file of their view is closed.
func TestInstall_readsContinue(t *testing.T) {
	parallelUnlessShort(t)
	f := newFixtures(t, 1)[0]
	large := make([]byte, 8<<10) // is read from the file
	value, err := fsm.AppendRequest(fsm.AppendHeader(nil, 5, 1), fsm.KindPut, fsm.Origin{}, &pb.PutRequest{Key: []byte("k"), Value: large})
	if err != nil {
		t.Fatal(err)
	}

	install := func() {
		part := filepath.Join(t.TempDir(), "part")
		sendState(t, part, f.conf, value)
		p, err := f.machine.Prepare(part)
		if err != nil {
			t.Fatal(err)
		}
		if err := p.Install()(); err != nil {
			t.Fatal(err)
		}
	}
	install()

	stop := make(chan struct{})
	readErr := make(chan error)
	go func() {
		for {
			resp, err := readKey(f, "k")
			if err == nil && (len(resp.Kvs) != 1 || len(resp.Kvs[0].Value) != len(large)) {
				err = errors.New("another value was read")
			}
			if err != nil || isClosed(stop) {
				readErr <- err
				return
			}
		}
	}()

	for end := time.Now().Add(300 * time.Millisecond); time.Now().Before(end); {
		install()
	}
	close(stop)
	if err := <-readErr; err != nil {
		t.Fatal(err)
	}
}

// readKey reads one key from the member's current view.
func readKey(f *fixture, key string) (*pb.RangeResponse, error) {
	return read(f.Member, func(v *fsm.View) (*pb.RangeResponse, error) {
		return v.KV.Range(&pb.RangeRequest{Key: []byte(key)})
	})
}
