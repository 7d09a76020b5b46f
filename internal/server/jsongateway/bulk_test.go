package jsongateway

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/encoding/protojson"
)

func TestJSONCounter(t *testing.T) {
	for _, c := range []struct {
		text     string
		elements int
		tooLong  bool
	}{
		{`{"a":1,"b":2,"c":3,"d":4}`, 1, false},
		{`{"a":"[{,\"[{,\\","b":[1,2]}`, 3, false},
		{`{"a":[{"b":1,"c":2},{}],"d":[[1,2],3]}`, 9, false},
		{`{"a":[{"b":["","",""]}]}`, 6, true},
		{`]]}},,`, 0, false},
	} {
		counter := &jsonCounter{Reader: iotest.OneByteReader(strings.NewReader(c.text)), maxItems: 2, bulkElements: 1024}
		if _, err := io.Copy(io.Discard, counter); err != nil || counter.elements != c.elements || counter.tooLong != c.tooLong {
			t.Errorf("%s: %d elements, too long %t, %v", c.text, counter.elements, counter.tooLong, err)
		}
	}
}

func TestReservation_refusesBeforeDecoding(t *testing.T) {
	const n = 500_000
	text := strings.NewReader(`{"success":[` + strings.Repeat("{},", n) + `{}]}`)
	r := &reservation{bulk: BulkOptions{Elements: 1024, MaxTxnOps: 128}, ctx: t.Context()}
	txn := &pb.TxnRequest{}
	err := r.decode(text, protojson.UnmarshalOptions{}, txn)
	if read := text.Size() - int64(text.Len()); !errors.Is(err, rpctypes.ErrGRPCTooManyOps) || read > n/10 || len(txn.Success) > 0 {
		t.Errorf("%v after %d bytes and %d operations", err, read, len(txn.Success))
	}
}

// The memory of a bulk request is released before its response is written.
func TestReservation_released(t *testing.T) {
	var admitted, held atomic.Int64
	c, url := startEcho(t, &echo{}, false, Options{BodyTimeout: time.Minute, ResponseTimeout: time.Minute, Bulk: BulkOptions{
		Elements: 2, MaxTxnOps: 128,
		Admit:   func(context.Context, int) (int64, error) { admitted.Add(1); held.Add(7); return 7, nil },
		Release: func(weight int64) { held.Add(-weight) },
	}})
	resp, err := c.Post(strings.Replace(url, "watch", "kv/txn", 1), "", strings.NewReader(`{"success":[{},{},{}]}`))
	must(t, err)
	must(t, resp.Body.Close())
	if admitted.Load() != 1 || held.Load() != 0 {
		t.Errorf("admitted %d requests, and holds %d", admitted.Load(), held.Load())
	}
}
