package api

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/budget"
)

// The limit on operations gives the same result before decoding as after it.
func TestTooManyOps_agreesWithCheckTxn(t *testing.T) {
	r := rand.New(rand.NewSource(1))
	for range 2000 {
		txn := &pb.TxnRequest{Success: randomOps(r, 4), Failure: randomOps(r, 4)}
		budget := r.Intn(12)
		for range r.Intn(5) {
			txn.Compare = append(txn.Compare, &pb.Compare{Key: []byte("k")})
		}
		encoded, err := proto.Marshal(txn)
		must(t, err)
		if got, want := tooManyOps(encoded, budget, 0), checkTxn(txn, budget); got != (want != nil) {
			t.Fatalf("budget %d: %t, want %v: %v", budget, got, want, txn)
		}
	}
}

// allocatedBytes returns how many bytes fn allocates.
func allocatedBytes(fn func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestBulkAdmitter_refusesBeforeDecoding(t *testing.T) {
	b := newBulkAdmitter(Options{MaxTxnOps: DefaultMaxTxnOps, RequestTimeout: time.Minute}, authenticator{})
	const n = 500_000
	encoded := []byte(strings.Repeat("\x12\x00", n)) // n empty operations in the field success
	r := &pb.TxnRequest{}
	var err error
	allocatedBytes := allocatedBytes(func() {
		must(t, decodeRequest(encoded, r))
		_, err = b.finishDecoding(t.Context(), r)
	})
	if allocatedBytes > 8*n || !errors.Is(err, rpctypes.ErrGRPCTooManyOps) {
		t.Errorf("%v after %d bytes", err, allocatedBytes)
	}
}

// A valid bulk request is served. An invalid one gets the
// same error as a short one.
func TestBulkAdmitter_served(t *testing.T) {
	f := start(t, "http", nil)
	n := 0
	txn := &pb.TxnRequest{Success: repeat(40, func(int) *pb.RequestOp {
		return opTxn(repeat(40, func(int) *pb.RequestOp { n++; return opPut(fmt.Sprint("k", n)) }), nil)
	})}
	kv := pb.NewKVClient(f.dialPlain(t))
	c := f.httpClient(t, false)

	// Round 0 is valid. Round 1 puts the key k1 twice.
	for round, change := range []func(){func() {}, func() { txn.Success[39] = opPut("k1") }} {
		change()
		text, err := protojson.Marshal(txn)
		must(t, err)
		_, err = kv.Txn(t.Context(), txn)
		code, body := f.post(t, c, "/v3/kv/txn", string(text))
		ok := err == nil && code == http.StatusOK
		if round == 1 {
			ok = errors.Is(err, rpctypes.ErrGRPCDuplicateKey) && strings.Contains(body, "duplicate key")
		}
		if !ok {
			t.Errorf("request %d: %v; as JSON %d %.200s", round, err, code, body)
		}
	}

	txn.ProtoReflect().SetUnknown([]byte{0xff})
	if _, err := kv.Txn(t.Context(), txn); status.Code(err) != codes.Internal {
		t.Errorf("invalid encoding: %v", err)
	}

	p, _ := f.openWebSocket(t, "/v3/kv/txn", nil)
	p.send(`{"success":[` + strings.Repeat("{},", 5000) + `{}]}`)
	p.expect(`"code":3`, "too many operations")
}

func TestBulkAdmitter_waitsForMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBulkAdmitter(Options{RequestTimeout: time.Second, Memory: budget.New(512 << 20)}, authenticator{})
		const many = 1_000_000
		huge, err := b.admit(t.Context(), many)
		must(t, err)

		if _, err := b.admit(t.Context(), many); !errors.Is(err, errTooManyRequests) {
			t.Errorf("without memory: %v", err)
		}

		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := b.admit(canceled, many); status.Code(err) != codes.Canceled {
			t.Errorf("canceled: %v", err)
		}

		done := make(chan error)
		for range 3 {
			go func() {
				reservation, err := b.admit(t.Context(), many)
				reservation.Release()
				done <- err
			}()
		}
		synctest.Wait()
		huge.Release()
		must(t, errors.Join(<-done, <-done, <-done))
	})
}
