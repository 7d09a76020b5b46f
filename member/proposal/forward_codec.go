package proposal

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// The fields of conclavepb.Forward.
const (
	forwardTerm      protowire.Number = 1
	forwardBatch     protowire.Number = 2
	forwardPayload   protowire.Number = 3
	forwardCheckedAt protowire.Number = 4
)

// appendForward appends the encoding of f, except its entry. The caller appends that, and it has size bytes.
func appendForward(dst []byte, f forward, size int) []byte {
	dst = appendNumber(dst, forwardTerm, f.term)
	dst = appendNumber(dst, forwardBatch, f.batch)
	if f.checkedAt != 0 {
		dst = appendNumber(dst, forwardCheckedAt, f.checkedAt)
	}
	dst = protowire.AppendTag(dst, forwardPayload, protowire.BytesType)
	return protowire.AppendVarint(dst, uint64(size))
}

func appendNumber(dst []byte, field protowire.Number, v uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(dst, field, protowire.VarintType), v)
}

// forward is a decoded conclavepb.Forward.
type forward struct {
	term, batch uint64
	checkedAt   uint64
	entry       []byte // shares the message's memory
}

// decodeForward decodes a message. It does not copy the payload if the message has the form that
// appendForward writes.
func decodeForward(msg []byte) (f forward, err error) {
	for b := msg; len(b) > 0; {
		field, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return forward{}, protowire.ParseError(n)
		}
		b = b[n:]

		switch {
		case kind == protowire.VarintType && field == forwardTerm:
			f.term, n = protowire.ConsumeVarint(b)
		case kind == protowire.VarintType && field == forwardBatch:
			f.batch, n = protowire.ConsumeVarint(b)
		case kind == protowire.VarintType && field == forwardCheckedAt:
			f.checkedAt, n = protowire.ConsumeVarint(b)
		case kind == protowire.BytesType && field == forwardPayload:
			f.entry, n = protowire.ConsumeBytes(b)
		default: // a rare form, for the general decoder
			var m conclavepb.Forward
			if err := proto.Unmarshal(msg, &m); err != nil {
				return forward{}, err
			}
			return forward{term: m.Term, batch: m.Batch, checkedAt: m.CheckedAt, entry: m.Payload}, nil
		}
		if n < 0 {
			return forward{}, protowire.ParseError(n)
		}
		b = b[n:]
	}
	return f, nil
}
