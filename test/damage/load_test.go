//go:build linux

package damage_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	loadPrefix, loadEnd = "load/", "load0"
	loadKeys            = 12
)

// load is the model of the writes during a case. A write's number determines its key and its value.
// A write that failed may have taken effect.
type load struct {
	mu      sync.Mutex
	issued  uint64
	written map[int64]uint64 // by revision: the writes that were acknowledged or read
}

func loadWrite(n uint64) *pb.PutRequest {
	return &pb.PutRequest{Key: fmt.Append(nil, loadPrefix, n%loadKeys), Value: valueOf(n, 100<<(n%3))}
}

// write makes the next write. With a condition, it depends on the value of that key.
func (l *load) write(ctx context.Context, m *member, condition *mvccpb.KeyValue) error {
	l.mu.Lock()
	l.issued++
	n := l.issued
	l.mu.Unlock()

	txn := &pb.TxnRequest{
		Success: []*pb.RequestOp{putOp(loadWrite(n))},
		Failure: []*pb.RequestOp{putOp(&pb.PutRequest{Key: []byte(loadPrefix + "compare failed")})},
	}
	if condition != nil {
		txn.Compare = []*pb.Compare{{Key: condition.Key, Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: condition.Value}}}
	}

	resp, err := m.kv().Txn(ctx, txn)
	if err != nil {
		return err
	}
	if !resp.GetSucceeded() {
		return wrongAnswerf("the compare with the value of %s failed", condition.GetKey())
	}
	return l.record(resp.GetHeader().GetRevision(), n)
}

// record notes that write n has the given revision. It fails if another write has it, or if n was never issued.
func (l *load) record(revision int64, n uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if recorded, ok := l.written[revision]; (ok && recorded != n) || n > l.issued {
		return wrongAnswerf("revision %d is write %d, but was write %d", revision, n, recorded)
	}
	l.written[revision] = n
	return nil
}

func (l *load) known() map[int64]uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.written)
}

// observe checks that kv is one of the load's writes, whose number starts the value, and records it.
func (l *load) observe(kv *mvccpb.KeyValue) error {
	var n uint64
	fmt.Sscan(string(kv.Value), &n)
	if want := loadWrite(n); !bytes.Equal(kv.Key, want.Key) || !bytes.Equal(kv.Value, want.Value) {
		return wrongAnswerf("nobody wrote %v", kv)
	}
	return l.record(kv.ModRevision, n)
}

// checkNewest verifies that a linearizable read is at least as new as every known write.
func (l *load) checkNewest(ctx context.Context, m *member) error {
	known := l.known()
	newest := map[string]int64{}
	resp, err := m.kv().Range(ctx, &pb.RangeRequest{Key: []byte(loadPrefix), RangeEnd: []byte(loadEnd)})
	if err != nil {
		return err
	}

	for _, kv := range resp.GetKvs() {
		if err := l.observe(kv); err != nil {
			return err
		}
		newest[string(kv.Key)] = kv.ModRevision
	}

	for revision, n := range known {
		if key := fmt.Sprint(loadPrefix, n%loadKeys); newest[key] < revision {
			return wrongAnswerf("%s is at revision %d, but was written at revision %d", key, newest[key], revision)
		}
	}
	return nil
}

// checkHistory verifies that a watch delivers every revision from first to the newest known write.
func (l *load) checkHistory(first int64) probe {
	return func(ctx context.Context, m *member) error {
		next := first
		last := int64(0)
		for revision := range l.known() {
			last = max(last, revision)
		}
		if last == 0 {
			return nil
		}

		request := &pb.WatchCreateRequest{Key: []byte(loadPrefix), RangeEnd: []byte(loadEnd), StartRevision: first}
		return watch(ctx, m, request, func(e *mvccpb.Event) (bool, error) {
			if e.Kv.ModRevision != next {
				return false, wrongAnswerf("an event at revision %d, want %d", e.Kv.ModRevision, next)
			}
			next++
			return next > last, l.observe(e.Kv)
		})
	}
}
