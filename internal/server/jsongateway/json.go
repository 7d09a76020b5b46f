package jsongateway

import (
	"bytes"
	"encoding/json"
	"io"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// marshaler writes messages as etcd does: fields by their protobuf names and in that order,
// without zero values; 64-bit numbers as strings, bytes as base64. It ignores unknown fields in
// requests.
type marshaler struct {
	*runtime.JSONPb
	spaces bool // protojson in this build puts spaces after commas
}

func newMarshaler() *marshaler {
	m := &marshaler{JSONPb: &runtime.JSONPb{
		MarshalOptions:   protojson.MarshalOptions{UseProtoNames: true},
		UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: true},
	}}
	sample, err := m.JSONPb.Marshal(&etcdserverpb.ResponseHeader{ClusterId: 1, MemberId: 1})
	m.spaces = err == nil && bytes.ContainsRune(sample, ' ')
	return m
}

// Marshal removes the spaces that protojson may add. protojson decides by the binary's
// checksum whether to add them, to discourage relying on its format. But a rolling upgrade
// should not change responses.
func (m *marshaler) Marshal(v any) (out []byte, err error) {
	if p, ok := v.(proto.Message); ok {
		out, err = m.MarshalOptions.Marshal(p) // JSONPb would copy it
	} else {
		out, err = m.JSONPb.Marshal(v)
	}
	if err != nil || !m.spaces {
		return out, err
	}
	var b bytes.Buffer
	b.Grow(len(out))
	if err := json.Compact(&b, out); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}

// NewDecoder returns a decoder for the messages in a body. Each message has the body's limits.
func (m *marshaler) NewDecoder(r io.Reader) runtime.Decoder {
	var memory *reservation
	b, limited := r.(*body)
	if limited {
		memory = b.memory
	} else if s, ok := r.(*webSocket); ok {
		memory = s.memory
	}
	d := m.JSONPb.NewDecoder(r)
	first := true
	return runtime.DecoderFunc(func(v any) (err error) {
		if limited && !first {
			b.next()
		}
		first = false
		switch p, ok := v.(proto.Message); {
		case limited && b.oversize:
			err = errBodyTooLarge // reading it below adds the limit
		case ok && memory != nil && hasLists(p):
			err = memory.decode(r, m.UnmarshalOptions, p)
		default:
			err = d.Decode(v)
		}
		if err != nil { // a stream may continue, and must notice when its client disconnects
			_, _ = io.Copy(io.Discard, r)
		}
		return err
	})
}
