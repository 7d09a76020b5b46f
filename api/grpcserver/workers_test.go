package grpcserver

import (
	"runtime"
	"testing"
	"time"
	"weak"

	"google.golang.org/grpc"
)

// Workers start on demand, and an idle one refers neither to its first call nor to its last.
func TestWorkers_idle(t *testing.T) {
	calls := make(chan weak.Pointer[call], 1)
	f := start(t, &service{stream: func(ss grpc.ServerStream) error {
		calls <- weak.Make(ss.(*stream).call)
		return nil
	}}, func(o *Options) { o.Workers = 1 })
	if n := f.workers.Load(); n != 0 {
		t.Errorf("%d workers before the first call", n)
	}

	for i := range 3 {
		client := f.client(t)
		_ = openStream(t.Context(), t, client).RecvMsg(new(message))
		last := <-calls
		_ = client.Close()

		for deadline := time.Now().Add(time.Minute); last.Value() != nil; time.Sleep(time.Millisecond) {
			if runtime.GC(); time.Now().After(deadline) {
				t.Fatalf("call %d is still in memory", i)
			}
		}
	}

	if n := f.workers.Load(); n != 1 {
		t.Errorf("%d workers, want 1", n)
	}
}
