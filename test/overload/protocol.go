package overload

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// A protocol is a way to reach the API. Its value is the suffix of a load's name.
type protocol string

const (
	overGRPC      protocol = ""
	overJSON      protocol = "-json"
	overJSONHTTP2 protocol = "-json-http2"
	overWebSocket protocol = "-websocket"
)

type method struct {
	grpcPath, jsonPath string
	streams            bool
}

var (
	methodRange  = method{grpcPath: "/etcdserverpb.KV/Range", jsonPath: "/v3/kv/range"}
	methodPut    = method{grpcPath: "/etcdserverpb.KV/Put", jsonPath: "/v3/kv/put"}
	methodTxn    = method{grpcPath: "/etcdserverpb.KV/Txn", jsonPath: "/v3/kv/txn"}
	methodDelete = method{grpcPath: "/etcdserverpb.KV/DeleteRange"}
	methodWatch  = method{grpcPath: "/etcdserverpb.Watch/Watch", jsonPath: "/v3/watch", streams: true}
	methodLogin  = method{grpcPath: "/etcdserverpb.Auth/Authenticate"}
	methodIssue  = method{grpcPath: conclavepb.PKI_Issue_FullMethodName}
)

// encode returns a message as it is sent.
func (p protocol) encode(message proto.Message) []byte {
	marshal := protojson.MarshalOptions{UseProtoNames: true}.Marshal
	if p == overGRPC {
		marshal = proto.Marshal
	}
	data, err := marshal(message)
	if err != nil {
		panic(err) // the loads build only valid messages
	}
	if p != overGRPC {
		return append(data, '\n')
	}
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(data))), data...)
}

// response is the unread part of a call's response.
type response struct {
	io.ReadCloser
	decoder *json.Decoder // nil for gRPC
}

// next decodes one message of a stream.
func (r *response) next(message proto.Message) error {
	if r.decoder != nil {
		var line struct{ Result, Error json.RawMessage }
		if err := r.decoder.Decode(&line); err != nil {
			return err
		}
		if line.Error != nil {
			return jsonError(line.Error)
		}
		return protojson.Unmarshal(line.Result, message)
	}

	var header [5]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return err
	}

	data := make([]byte, binary.BigEndian.Uint32(header[1:]))
	if _, err := io.ReadFull(r, data); err != nil {
		return err
	}
	return proto.Unmarshal(data, message)
}

// skip discards the next bytes.
func (r *response) skip(size int64) error {
	_, err := io.CopyN(io.Discard, r, size)
	return err
}

// drain discards the rest, and returns the result of the call.
func (r *response) drain() error {
	defer r.Close()
	_, err := io.Copy(io.Discard, r)
	return err
}

// grpcBody is a body that ends with the call's error, if it has one.
type grpcBody struct{ resp *http.Response }

func (b grpcBody) Close() error { return b.resp.Body.Close() }

func (b grpcBody) Read(p []byte) (int, error) {
	n, err := b.resp.Body.Read(p)
	if err != io.EOF {
		return n, err
	}
	for _, fields := range []http.Header{b.resp.Trailer, b.resp.Header} {
		if code, err := strconv.Atoi(fields.Get("Grpc-Status")); err == nil {
			return n, cmp.Or(status.Error(codes.Code(code), fields.Get("Grpc-Message")), io.EOF)
		}
	}
	return n, io.ErrUnexpectedEOF
}

// httpError converts a response whose status is not 200.
func httpError(resp *http.Response) error {
	defer resp.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, 1024)) // a partial body still describes the error
	if resp.StatusCode == http.StatusTooManyRequests || resp.StatusCode == http.StatusServiceUnavailable {
		return status.Errorf(codes.Unavailable, "%s: %s", resp.Status, body)
	}
	return fmt.Errorf("%s: %w", resp.Status, jsonError(body))
}

func jsonError(body []byte) error {
	var fields struct{ Code codes.Code }
	_ = json.Unmarshal(body, &fields) // without a code, the error is Unknown
	return status.Error(cmp.Or(fields.Code, codes.Unknown), string(body))
}
