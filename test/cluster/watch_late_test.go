//go:build interop

package cluster_test

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/internal/testkit"
)

const (
	latencyReaders  = 10              // clients that read 5 MB each, repeatedly
	latencyRounds   = 20              // events, and progress after each
	maxWatchLatency = 2 * time.Second // for the slowest response, on a busy machine
)

// secureBesideEtcd starts a member of conclave and one of etcd with the same certificates.
func secureBesideEtcd(t *testing.T) (ours, theirs *singleMember) {
	t.Helper()
	ours = newSingleMember(t)
	ours.Proc = launch(t, "one", ours.Home, ours.static().argv()...)
	ours.AwaitReady()

	theirs = &singleMember{member: ours.other, dns: ours.dns}
	theirs.IP, theirs.Host = ours.IP, ours.IP // which is in the certificate
	home := t.TempDir()
	theirs.DataDir = filepath.Join(home, "data")
	line := theirs.plain().set("listen-client-urls", theirs.ClientURL(), "advertise-client-urls", theirs.ClientURL(),
		"cert-file", pkiFile(ours.member, "server.pem"), "key-file", pkiFile(ours.member, "server.pem"), // the file has the certificate and the key
		"trusted-ca-file", pkiFile(ours.member, "client-ca.pem"), "client-cert-auth", "true")
	argv := append([]string{toolPath(t, "etcd")}, line.argv()[1:]...)
	launch(t, "etcd", home, argv...).AwaitOutput(serveTimeout, "ready to serve client requests")
	return ours, theirs
}

// watchLatencies holds the sorted latencies of progress notifications and events.
type watchLatencies struct {
	progress, events []time.Duration
	read             int64 // MB that the readers received meanwhile
}

// measureWatchLatency measures watch latencies while a server is under heavy read load.
func measureWatchLatency(t *testing.T, s *singleMember) (l watchLatencies) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	writer := s.Client()
	for i := range 5 {
		if _, err := writer.Put(ctx, "big"+string(rune('0'+i)), strings.Repeat("v", 1<<20)); err != nil {
			t.Fatal(err)
		}
	}

	var readers sync.WaitGroup
	var readMB, completedReads atomic.Int64
	ctx, stop := context.WithCancel(ctx)
	for range latencyReaders {
		client := s.Client()
		readers.Go(func() {
			for ctx.Err() == nil {
				resp, err := client.Get(ctx, "big", clientv3.WithPrefix())
				switch {
				case ctx.Err() != nil:
					return
				case err != nil || len(resp.Kvs) != 5:
					t.Errorf("a reader: %v", err)
					return
				}
				readMB.Add(5)
				completedReads.Add(1)
			}
		})
	}
	defer readers.Wait()
	defer stop()

	var err error
	testkit.UntilNoError(t, time.Minute, "all readers to read", func() error {
		if completedReads.Load() < latencyReaders {
			return context.DeadlineExceeded
		}
		return nil
	})
	readMB.Store(0)

	w := &progressWatch{t: t, responses: make(chan *pb.WatchResponse)}
	if w.stream, err = pb.NewWatchClient(s.Client().ActiveConnection()).Watch(ctx); err != nil {
		t.Fatal(err)
	}
	w.create("k")
	readers.Go(w.receive)
	<-w.responses // created

	for range latencyRounds {
		put, err := writer.Put(ctx, "k", "v")
		if err != nil {
			t.Fatal(err)
		}
		begin := time.Now()
		w.await(ctx, func(r *pb.WatchResponse) bool { return len(r.Events) > 0 })
		l.events = append(l.events, time.Since(begin))

		begin = time.Now()
		w.await(ctx, func(r *pb.WatchResponse) bool { return len(r.Events) == 0 && r.Header.Revision >= put.Header.Revision })
		l.progress = append(l.progress, time.Since(begin))
	}

	l.read = readMB.Load()
	slices.Sort(l.progress)
	slices.Sort(l.events)
	return l
}

// progressWatch is a stream that asks for progress as kube-apiserver does.
type progressWatch struct {
	t         *testing.T
	stream    pb.Watch_WatchClient
	responses chan *pb.WatchResponse
}

func (w *progressWatch) create(key string) {
	w.t.Helper()
	r := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}}
	if err := w.stream.Send(r); err != nil {
		w.t.Fatal(err)
	}
}

// receive forwards responses until the stream ends.
func (w *progressWatch) receive() {
	defer close(w.responses)
	for {
		r, err := w.stream.Recv()
		if err != nil {
			return
		}
		select {
		case w.responses <- r:
		case <-w.stream.Context().Done():
			return
		}
	}
}

// await waits for a matching response. It requests progress every 100 ms, because etcd ignores the request while a
// watch lags.
func (w *progressWatch) await(ctx context.Context, matches func(*pb.WatchResponse) bool) {
	w.t.Helper()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()

	for {
		if err := w.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{}}); err != nil {
			w.t.Fatal(err)
		}

		for resend := false; !resend; {
			select {
			case r, ok := <-w.responses:
				if !ok || ctx.Err() != nil {
					w.t.Fatal("the stream has ended")
				}
				if matches(r) {
					return
				}
			case <-tick.C:
				resend = true
			}
		}
	}
}

// While many large responses are in flight over TLS, the latency of events and progress notifications stays within
// etcd's, or within a fixed bound.
func TestWatch_notLateUnderReads(t *testing.T) {
	ours, theirs := secureBesideEtcd(t)
	got := measureWatchLatency(t, ours)
	want := measureWatchLatency(t, theirs)
	for _, x := range []struct {
		what         string
		ours, theirs []time.Duration
	}{{"progress", got.progress, want.progress}, {"events", got.events, want.events}} {
		last := len(x.ours) - 1
		t.Logf("%s: median %v, at most %v; etcd: %v, %v (readers got %d MB, %d MB)", x.what,
			x.ours[last/2], x.ours[last], x.theirs[last/2], x.theirs[last], got.read, want.read)
		if limit := max(maxWatchLatency, 2*x.theirs[last]); x.ours[last] > limit {
			t.Errorf("%s took %v, want at most %v", x.what, x.ours[last], limit)
		}
	}
}
