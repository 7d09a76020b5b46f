package main

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// slowKV responds to each put after the next of its delays.
type slowKV struct {
	clientv3.KV
	delays []time.Duration
}

func (s *slowKV) Put(context.Context, string, string, ...clientv3.OpOption) (*clientv3.PutResponse, error) {
	<-time.After(s.delays[0])
	s.delays = s.delays[1:]
	return &clientv3.PutResponse{}, nil
}

// Puts are due every 10 ms, so one that takes 25 ms delays the next two.
func TestWorker_latencyFromDueTime(t *testing.T) {
	const ms = time.Millisecond
	for fromDue, want := range map[bool][]time.Duration{true: {25 * ms, 16 * ms, 7 * ms, ms}, false: {25 * ms, ms, ms, ms}} {
		synctest.Test(t, func(t *testing.T) {
			l := &load{
				spec:    loadSpec{Op: opPut, Clients: 1, Keys: 1, Pace: 100, FromDue: fromDue},
				clients: []*clientv3.Client{{KV: &slowKV{delays: []time.Duration{25 * ms, ms, ms, ms}}}},
				began:   time.Now(), end: time.Now().Add(35 * ms),
			}
			if got, err := l.worker(0).work(t.Context()); err != nil || !slices.Equal(got, want) {
				t.Errorf("FromDue %v: latencies %v, %v; want %v", fromDue, got, err, want)
			}
		})
	}
}
