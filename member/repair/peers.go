package repair

import (
	"context"
	"errors"
	"hash/crc32"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/mesh"
)

// kindValues asks a member for its copies of values. The number is part of the protocol between
// members.
const kindValues mesh.Kind = 40

// responseBytes is the size at which a response ends. The next call gets the other values.
const responseBytes = 4 << 20

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Rev names one record of a key. It is the same on all members.
type Rev struct {
	ID  string // as in kv.Damage
	Key string
}

// State says what a member has of a value. The numbers are part of the protocol between members.
type State uint32

// The states.
const (
	// Unknown: the member did not respond, has not applied the revision yet, has compacted it, or
	// cannot verify it.
	Unknown State = 0
	Intact  State = 1
	Damaged State = 2 // the member has not set it aside yet
	Missing State = 3 // the member has durably given up its own copy
	Lost    State = 4 // no member has a copy
)

// Copy is one member's copy of a value.
type Copy struct {
	State  State
	Record []byte // if Intact: the verified record, as an encoded mvccpb.KeyValue
}

// CopyOf turns the result of reading a record into a Copy.
func CopyOf(record []byte, err error) Copy {
	if err == nil {
		return Copy{State: Intact, Record: record}
	}
	if d, ok := errors.AsType[*kv.Damage](err); ok {
		return Copy{State: [...]State{kv.DamagedFile: Unknown, kv.DamagedValue: Damaged, kv.MissingValue: Missing, kv.LostValue: Lost}[d.Kind]}
	}
	return Copy{}
}

// ValueDamage returns the damage in err if it concerns only one value, and otherwise nil.
func ValueDamage(err error) *kv.Damage {
	if d, ok := errors.AsType[*kv.Damage](err); ok && d.Kind != kv.DamagedFile {
		return d
	}
	return nil
}

// Reader reads values for other members. Its methods are called concurrently.
type Reader interface {
	ReadValue(Rev) Copy
	// Healthy reports whether the member knows of no damage on its disk.
	Healthy() bool
}

// Mesh carries calls between members.
type Mesh interface {
	Handle(mesh.Kind, mesh.Handler)
	Call(ctx context.Context, peer uint64, kind mesh.Kind, payload []byte) ([]byte, error)
}

// Serve responds to other members' requests for values from r, instead of any earlier Reader. While
// corrupt returns true it supplies none: a value can have a valid checksum, and still be wrong.
func Serve(m Mesh, r Reader, corrupt func() bool) {
	m.Handle(kindValues, func(_ context.Context, _ uint64, request []byte) ([]byte, error) {
		var req conclavepb.ValueRevisions
		if err := proto.Unmarshal(request, &req); err != nil {
			return nil, err
		}

		resp := &conclavepb.ValueCopies{}
		size := 0
		for _, rev := range req.GetRevisions() {
			c := r.ReadValue(Rev{ID: string(rev.GetId()), Key: string(rev.GetKey())})
			if c.State == Intact && corrupt() {
				c = Copy{}
			}
			if size += len(c.Record); size > responseBytes && len(resp.Copies) > 0 {
				break
			}
			resp.Copies = append(resp.Copies, &conclavepb.ValueCopy{State: uint32(c.State), Record: c.Record, Crc: crc32.Checksum(c.Record, castagnoli)})
		}

		resp.Healthy = r.Healthy()
		return proto.Marshal(resp)
	})
}

// PeerResponse is the response of one peer.
type PeerResponse struct {
	Peer    uint64
	Copies  []Copy // one for each revision; all Unknown after an error
	Healthy bool
	Err     error
}

// FetchCopies asks all peers at once for their copies of some values. It returns when all have responded or
// failed, or earlier, without the answers of the others, once it has an intact copy of each value.
func FetchCopies(ctx context.Context, m Mesh, peers []uint64, revs []Rev) []PeerResponse {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	results := make(chan PeerResponse, len(peers))
	for _, peer := range peers {
		go func() {
			a := PeerResponse{Peer: peer}
			if a.Copies, a.Healthy, a.Err = fetchFromPeer(ctx, m, peer, revs); a.Err != nil {
				a.Copies = make([]Copy, len(revs))
			}
			results <- a
		}()
	}

	var answers []PeerResponse
	found := make([]bool, len(revs))
	for range peers {
		a := <-results
		answers = append(answers, a)
		for i, c := range a.Copies {
			found[i] = found[i] || c.State == Intact
		}
		if len(revs) > 0 && !slices.Contains(found, false) {
			break
		}
	}
	return answers
}

// fetchFromPeer repeats the call until the peer has responded for all revs, because responseBytes limits each response.
func fetchFromPeer(ctx context.Context, m Mesh, peer uint64, revs []Rev) (copies []Copy, healthy bool, err error) {
	for {
		remaining := revs[len(copies):]
		request, err := proto.Marshal(toProto(remaining))
		if err != nil {
			return nil, false, err
		}
		raw, err := m.Call(ctx, peer, kindValues, request)
		if err != nil {
			return nil, false, err
		}

		var resp conclavepb.ValueCopies
		if err := proto.Unmarshal(raw, &resp); err != nil {
			return nil, false, err
		}
		tooMany := len(resp.GetCopies()) > len(remaining)
		noProgress := len(resp.GetCopies()) == 0 && len(remaining) > 0
		if tooMany || noProgress {
			return nil, false, errors.New("the response does not match the request")
		}

		for _, c := range resp.GetCopies() {
			if crc32.Checksum(c.GetRecord(), castagnoli) != c.GetCrc() {
				return nil, false, errors.New("a value was damaged in transit")
			}
			copies = append(copies, Copy{State: State(c.GetState()), Record: c.GetRecord()})
		}
		if len(copies) == len(revs) {
			return copies, resp.GetHealthy(), nil
		}
	}
}

func toProto(revs []Rev) *conclavepb.ValueRevisions {
	msg := &conclavepb.ValueRevisions{}
	for _, r := range revs {
		msg.Revisions = append(msg.Revisions, &conclavepb.ValueRevision{Id: []byte(r.ID), Key: []byte(r.Key)})
	}
	return msg
}
