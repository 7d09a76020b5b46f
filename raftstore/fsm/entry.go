package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"
)

// format is the version of the log entries. An entry of another version stops the process that
// reads it.
const format = 1

// errMalformed: a log entry does not have the form that this program writes.
var errMalformed = errors.New("fsm: malformed log entry")

// Origin is the caller of a request, as in auth.Identity. User is empty if the caller did not
// authenticate.
type Origin struct {
	User         string
	AuthRevision uint64
}

// ByMember is the origin of a member's own requests. They need no permissions.
var ByMember = Origin{AuthRevision: math.MaxUint64}

// AppendHeader appends the header of an entry. The entry is meant for one term: all members skip it
// if it gets into the log in another one. The batch id is unique across members and restarts. The
// batch id and the position in the entry identify a request.
func AppendHeader(dst []byte, term, batch uint64) []byte {
	dst = append(dst, format)
	dst = binary.AppendUvarint(dst, term)
	return binary.BigEndian.AppendUint64(dst, batch)
}

// AppendRequest adds one request to an entry.
func AppendRequest(dst []byte, kind Kind, origin Origin, msg proto.Message) ([]byte, error) {
	options := proto.MarshalOptions{UseCachedSize: true}
	size := options.Size(msg)
	dst = appendRequestHead(dst, kind, origin, size)
	return options.MarshalAppend(dst, msg)
}

// AppendRaw adds one request whose body is encoded already.
func AppendRaw(dst []byte, kind Kind, origin Origin, body []byte) []byte {
	return append(appendRequestHead(dst, kind, origin, len(body)), body...)
}

func appendRequestHead(dst []byte, kind Kind, origin Origin, size int) []byte {
	dst = append(dst, byte(kind))
	dst = binary.AppendUvarint(dst, uint64(len(origin.User)))
	dst = append(dst, origin.User...)
	dst = binary.AppendUvarint(dst, origin.AuthRevision)
	return binary.AppendUvarint(dst, uint64(size))
}

// entry reads the parts of an entry in order.
type entry struct {
	term  uint64
	batch uint64
	rest  []byte
}

// request is one request of an entry.
type request struct {
	kind         Kind
	user         []byte
	authRevision uint64
	body         []byte
}

func decodeEntry(data []byte) (entry, error) {
	if len(data) == 0 || data[0] != format {
		return entry{}, fmt.Errorf("%w: unknown format", errMalformed)
	}
	term, n := binary.Uvarint(data[1:])
	if n <= 0 || len(data) < 1+n+8 {
		return entry{}, fmt.Errorf("%w: truncated header", errMalformed)
	}
	data = data[1+n:]
	return entry{term: term, batch: binary.BigEndian.Uint64(data), rest: data[8:]}, nil
}

// next returns the next request, or ok false at the end.
func (e *entry) next() (req request, ok bool, err error) {
	if len(e.rest) == 0 {
		return request{}, false, nil
	}
	req.kind = Kind(e.rest[0])
	e.rest = e.rest[1:]
	if req.user, err = e.chunk(); err != nil {
		return request{}, false, err
	}
	if req.authRevision, err = e.uvarint(); err != nil {
		return request{}, false, err
	}
	req.body, err = e.chunk()
	return req, err == nil, err
}

func (e *entry) uvarint() (uint64, error) {
	v, n := binary.Uvarint(e.rest)
	if n <= 0 {
		return 0, fmt.Errorf("%w: truncated number", errMalformed)
	}
	e.rest = e.rest[n:]
	return v, nil
}

// chunk reads a length-prefixed byte string.
func (e *entry) chunk() ([]byte, error) {
	size, err := e.uvarint()
	if err != nil {
		return nil, err
	}
	if size > uint64(len(e.rest)) {
		return nil, fmt.Errorf("%w: truncated request", errMalformed)
	}
	out := e.rest[:size:size]
	e.rest = e.rest[size:]
	return out, nil
}
