package peerlist

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/bootstrap"
)

func TestWatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lookups atomic.Int64
		list := func(ctx context.Context) ([]string, error) {
			if lookups.Add(1) == 2 {
				<-ctx.Done()
			}
			return []string{"10.0.0.1"}, nil
		}
		w := NewWatcher(sourceOf(list, noHosts), bootstrap.Self{}, time.Second)
		go w.Run(t.Context())

		want := func(when string, after time.Duration, wantErr error, wantLookups int64) {
			t.Helper()
			<-time.After(after)
			synctest.Wait()
			n := lookups.Load()
			urls, err := w.URLs()
			if n != wantLookups || !errors.Is(err, wantErr) || slices.Equal(urls, []string{"http://10.0.0.1:2380"}) != (err == nil) {
				t.Fatalf("%s: got %q, %v after %d lookups", when, urls, err, n)
			}
		}

		want("while nobody asks", time.Minute, bootstrap.ErrLookupPending, 0)
		want("after a lookup", 0, nil, 1)
		want("while a lookup hangs", 2*time.Second, nil, 2)
		want("when the answer has expired", 2*time.Second, bootstrap.ErrLookupPending, 2)
		want("after the timeout", LookupTimeout-2500*time.Millisecond, context.DeadlineExceeded, 2)
		want("after the next lookup", time.Second, nil, 3)
	})
}
