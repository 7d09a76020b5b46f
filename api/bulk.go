package api

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-kv/conclave/internal/base/budget"
)

// An element of a request, which is a nested message or an item of a list, may take two bytes on
// the wire and hundreds in memory. So the elements are counted before a request is decoded. A
// request with many of them is a bulk request: it stays encoded until the limit on operations is
// checked and there is memory for it.
const (
	// bulkElements is how many elements a request may have without being a bulk request. The largest
	// flat transaction within the default --max-txn-ops has 640.
	bulkElements = 1024
	// bulkLength is the least encoded length of a bulk request, in bytes.
	bulkLength = 2 * bulkElements
	// elementBytes is the approximate memory of an element while its request is served.
	elementBytes = 512
)

// bulkAdmitter admits bulk requests. The budget accounts for decoded elements separately, because a request waits for that
// memory while it already holds the memory of its encoding.
type bulkAdmitter struct {
	maxTxnOps int
	timeout   time.Duration // for the wait
	memory    *budget.Budget
	authn     authenticator
}

func newBulkAdmitter(o Options, authn authenticator) *bulkAdmitter {
	return &bulkAdmitter{maxTxnOps: o.MaxTxnOps, timeout: o.RequestTimeout, memory: o.Memory, authn: authn}
}

// admit waits for the memory of a request with that many elements. The caller must release it.
func (b *bulkAdmitter) admit(ctx context.Context, elements int) (budget.Hold, error) {
	// Most elements are smaller than the estimate, so it must not rule out a request that runs alone.
	size := min(int64(elements)*elementBytes, b.memory.Usage().Capacity/2)
	waitCtx, cancel := context.WithTimeout(ctx, b.timeout)
	defer cancel()

	hold := b.memory.Hold(budget.Elements, b.authn.presumedClient(ctx))
	switch err := hold.Grow(waitCtx, size); {
	case err == nil:
		return hold, nil
	case ctx.Err() != nil:
		return hold, toGRPC(ctx.Err())
	}
	return hold, errTooManyRequests
}

// decodeRequest decodes a message, except a bulk request. A codec can neither wait nor choose the
// status of a call, so it leaves that one in the message's unknown fields, for finishDecoding.
func decodeRequest(b []byte, v any) error {
	m, ok := v.(proto.Message)
	switch {
	case !ok:
		return fmt.Errorf("%T is not a protobuf message", v)
	case isBulk(b, m):
		proto.Reset(m)
		m.ProtoReflect().SetUnknown(bytes.Clone(b))
		return nil
	}
	return proto.Unmarshal(b, m)
}

func isBulk(b []byte, m proto.Message) bool {
	return len(b) > bulkLength && countElements(b, m.ProtoReflect().Descriptor(), bulkElements, 0) > bulkElements
}

// finishDecoding decodes a bulk request when there is memory for it, and does nothing for other
// requests. The caller must release the hold.
func (b *bulkAdmitter) finishDecoding(ctx context.Context, v any) (hold budget.Hold, err error) {
	m, ok := v.(proto.Message)
	if !ok {
		return hold, nil
	}
	r := m.ProtoReflect()
	encoded := r.GetUnknown()
	if !isBulk(encoded, m) {
		return hold, nil
	}

	r.SetUnknown(nil)
	if _, txn := m.(*pb.TxnRequest); txn && tooManyOps(encoded, b.maxTxnOps, 0) {
		return hold, rpctypes.ErrGRPCTooManyOps
	}
	if hold, err = b.admit(ctx, countElements(encoded, r.Descriptor(), math.MaxInt, 0)); err != nil {
		return hold, err
	}

	if err := proto.Unmarshal(encoded, m); err != nil {
		proto.Reset(m)
		return hold, status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err)
	}
	return hold, nil
}

// nextField returns the next length-delimited field of an encoded message. The number is 0 at the
// end, and where the encoding is invalid: the decoder stops there too.
func nextField(b []byte) (number protowire.Number, value, rest []byte) {
	for {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return 0, nil, nil
		}
		b = b[n:]
		if kind == protowire.BytesType {
			if value, n = protowire.ConsumeBytes(b); n < 0 {
				return 0, nil, nil
			}
			return number, value, b[n:]
		}
		if n = protowire.ConsumeFieldValue(number, kind, b); n < 0 {
			return 0, nil, nil
		}
		b = b[n:]
	}
}

// countElements counts the elements of an encoded message. It stops once the count exceeds limit. Numbers in
// lists are not counted: they take at most eight times their encoded length.
func countElements(b []byte, d protoreflect.MessageDescriptor, limit, depth int) (n int) {
	fields := d.Fields()
	for n <= limit && depth <= protowire.DefaultRecursionLimit {
		var number protowire.Number
		var value []byte
		if number, value, b = nextField(b); number == 0 {
			break
		}
		switch f := fields.ByNumber(number); {
		case f == nil:
		case f.Message() != nil:
			n += 1 + countElements(value, f.Message(), limit-n-1, depth+1)
		case f.IsList():
			n++
		}
	}
	return n
}

// Field numbers of etcdserverpb.TxnRequest, and of the nested transaction in etcdserverpb.RequestOp.
const (
	fieldCompare    protowire.Number = 1
	fieldFailure    protowire.Number = 3
	fieldRequestTxn protowire.Number = 4
)

// tooManyOps applies checkTxn's limit on operations to an encoded transaction.
func tooManyOps(txn []byte, allowed, depth int) bool {
	// Count the items of the compare, success and failure lists, indexed by field number.
	var listLengths [fieldFailure + 1]int
	longest := 0
	for number, _, rest := nextField(txn); number != 0; number, _, rest = nextField(rest) {
		if number > fieldFailure {
			continue
		}
		listLengths[number]++
		if longest = max(longest, listLengths[number]); longest > allowed || depth > protowire.DefaultRecursionLimit {
			return true
		}
	}

	// A nested transaction may use what the longest list leaves of the limit.
	for number, op, rest := nextField(txn); number != 0; number, op, rest = nextField(rest) {
		if number == fieldCompare || number > fieldFailure {
			continue
		}
		for kind, nested, opRest := nextField(op); kind != 0; kind, nested, opRest = nextField(opRest) {
			if kind == fieldRequestTxn && tooManyOps(nested, allowed-longest, depth+1) {
				return true
			}
		}
	}
	return false
}
