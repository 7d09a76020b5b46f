package api

import (
	"errors"
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/kv"
)

// Errors for data that fails its checksum. They name no key.
var (
	errDamaged    = errcode.New(problem.DataDamaged, codes.Unavailable, "etcdserver: data is damaged on this member")
	errLost       = errcode.New(problem.ValueLost, codes.DataLoss, "etcdserver: a value is lost: no member has an intact copy")
	errNoResponse = status.Error(codes.DataLoss, "etcdserver: the request was applied, but a value for its response is damaged or lost")
)

// toGRPCWithKeys is toGRPC for a request whose caller may read all keys that it has read. Its error names
// the key of a damaged or lost value.
func toGRPCWithKeys(err error) error {
	damage, ok := errors.AsType[*kv.Damage](err)
	if !ok || damage.Kind == kv.DamagedFile {
		return toGRPC(err)
	}
	st := status.Convert(toGRPC(err))
	return withText(st, "%s (key %.200q at revision %d)", st.Message(), damage.Key, damage.Revision)
}

// withText returns an error with the code and details of st, and another text.
func withText(st *status.Status, format string, args ...any) error {
	p := st.Proto()
	p.Message = fmt.Sprintf(format, args...)
	return status.ErrorProto(p)
}

// clientError returns the client's error for a method. Requests of the KV service are authorized for all
// keys that they read, and so is a snapshot, whose error lists the keys.
func clientError(method string, err error) error {
	switch damage, ok := errors.AsType[*kv.Damage](err); {
	case !ok:
	case strings.HasPrefix(method, "/"+pb.KV_ServiceDesc.ServiceName+"/"):
		return toGRPCWithKeys(err)
	case method == pb.Maintenance_Snapshot_FullMethodName && damage.Kind != kv.DamagedFile:
		return withText(status.Convert(toGRPC(err)), "etcdserver: %.4000v", err)
	}
	return toGRPC(err)
}
