package printing

import (
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"
)

// protobufPrinter writes the marshalled response, without a line end. Health
// and status of endpoints are not responses and have no such form.
type protobufPrinter struct {
	unsupported
	out io.Writer
}

func (p *protobufPrinter) write(m proto.Message) error {
	data, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	_, err = p.out.Write(data)
	return err
}

func (p *protobufPrinter) Get(r *clientv3.GetResponse) error { return p.write((*pb.RangeResponse)(r)) }
func (p *protobufPrinter) Put(r *clientv3.PutResponse) error { return p.write((*pb.PutResponse)(r)) }
func (p *protobufPrinter) Txn(r *clientv3.TxnResponse) error { return p.write((*pb.TxnResponse)(r)) }
func (p *protobufPrinter) Alarm(r *clientv3.AlarmResponse) error {
	return p.write((*pb.AlarmResponse)(r))
}

func (p *protobufPrinter) Del(r *clientv3.DeleteResponse) error {
	return p.write((*pb.DeleteRangeResponse)(r))
}

// The lease responses are not protobuf messages in etcd's client. Like etcdctl, this printer writes only their
// embedded header, and does not support LeaseRevoke.

func (p *protobufPrinter) LeaseGrant(r *clientv3.LeaseGrantResponse) error {
	return p.write(r.ResponseHeader)
}

func (p *protobufPrinter) LeaseKeepAlive(r *clientv3.LeaseKeepAliveResponse) error {
	return p.write(r.ResponseHeader)
}

func (p *protobufPrinter) LeaseTimeToLive(r *clientv3.LeaseTimeToLiveResponse, _ bool) error {
	return p.write(r.ResponseHeader)
}

func (p *protobufPrinter) Leases(r *clientv3.LeaseLeasesResponse) error {
	return p.write(r.ResponseHeader)
}

// Watch leaves out the server's reason for a cancellation, as etcdctl does.
func (p *protobufPrinter) Watch(r *clientv3.WatchResponse) error {
	return p.write(&pb.WatchResponse{
		Header: r.Header, Events: r.Events, CompactRevision: r.CompactRevision, Canceled: r.Canceled, Created: r.Created,
	})
}

func (p *protobufPrinter) MemberList(r *clientv3.MemberListResponse) error {
	return p.write((*pb.MemberListResponse)(r))
}

func (p *protobufPrinter) MemberAdd(r *clientv3.MemberAddResponse) error {
	return p.write((*pb.MemberAddResponse)(r))
}

func (p *protobufPrinter) MemberRemove(_ uint64, r *clientv3.MemberRemoveResponse) error {
	return p.write((*pb.MemberRemoveResponse)(r))
}

func (p *protobufPrinter) MemberUpdate(_ uint64, r *clientv3.MemberUpdateResponse) error {
	return p.write((*pb.MemberUpdateResponse)(r))
}

func (p *protobufPrinter) MemberPromote(_ uint64, r *clientv3.MemberPromoteResponse) error {
	return p.write((*pb.MemberPromoteResponse)(r))
}

func (p *protobufPrinter) MoveLeader(_, _ uint64, r *clientv3.MoveLeaderResponse) error {
	return p.write((*pb.MoveLeaderResponse)(r))
}
