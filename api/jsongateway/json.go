package jsongateway

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"io"
	"slices"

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
	if chunk, ok := v.(map[string]any); ok && len(chunk) == 1 {
		// Unlike a reason for a cancellation, events have no text that JSONPb would escape.
		if r, ok := chunk["result"].(*etcdserverpb.WatchResponse); ok && r.GetCancelReason() == "" {
			return m.marshalEvents(r)
		}
	}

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

// marshalEvents encodes a message of a watch stream in one buffer. JSONPb would make five copies of it.
func (m *marshaler) marshalEvents(r *etcdserverpb.WatchResponse) ([]byte, error) {
	const namesBytes = 192 // of an event or the header, approximately
	out := make([]byte, 0, base64.StdEncoding.EncodedLen(proto.Size(r))+namesBytes*(1+len(r.GetEvents())))
	out, err := m.MarshalAppend(append(out, `{"result":`...), r)
	if m.spaces {
		out = slices.DeleteFunc(out, func(b byte) bool { return b == ' ' })
	}
	return append(out, '}'), err
}

// NewDecoder returns a decoder for the messages in a body. Each message has the body's limits.
func (m *marshaler) NewDecoder(r io.Reader) runtime.Decoder {
	q, ok := r.(*requests)
	if !ok {
		return m.JSONPb.NewDecoder(r)
	}
	return runtime.DecoderFunc(func(v any) error { return q.decode(m.UnmarshalOptions, v.(proto.Message)) })
}
