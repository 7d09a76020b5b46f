package offline

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
)

// LookupTimes maps a time to a revision as a member with this state would. now is in seconds since 1970.
func (r *Replay) LookupTimes(req *conclavepb.LookupRequest, now int64) *conclavepb.LookupResponse {
	r.machine.Publish()
	return r.machine.View().LookupTimes(req, now)
}

// scanBytes is about how much Scan reads at once.
const scanBytes = 1 << 20

// Scan returns a function that returns each key of a range in order, and then nil.
func (r *Replay) Scan(req *pb.RangeRequest) func() (*mvccpb.KeyValue, error) {
	r.machine.Publish()
	scan := kv.NewScan(req, scanBytes)
	last := false
	var part []*mvccpb.KeyValue

	return func() (*mvccpb.KeyValue, error) {
		for len(part) == 0 {
			if last {
				return nil, nil
			}
			resp, done, err := scan.Next(r.machine.View().KV)
			if err != nil {
				return nil, err
			}
			part = resp.Kvs
			last = done
		}

		next := part[0]
		part = part[1:]
		return next, nil
	}
}

// Lost returns the records whose values are lost, in order of revision.
func (r *Replay) Lost() []*kv.Damage {
	r.machine.Publish()
	return r.machine.View().KV.Lost()
}

// ReadRecord is kv.View.ReadRecord. The result is valid until Close.
func (r *Replay) ReadRecord(id, key []byte) ([]byte, error) {
	r.machine.Publish()
	return r.machine.View().KV.ReadRecord(id, key)
}
