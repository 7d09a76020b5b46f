package kv

import (
	"errors"
	"sync/atomic"
	"weak"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
)

// An Event is one record as watches see it. All watches that get it share it: callers must not
// modify what its methods return.
type Event struct {
	rev   revision
	enc   []byte // of mvccpb.KeyValue
	proto atomic.Pointer[mvccpb.Event]
	prev  atomic.Pointer[mvccpb.Event] // the event with prev_kv
	// largePrev is a copy of the event that has a long prev_kv. The archive does not count prev_kv, so it
	// must not keep that copy in memory.
	largePrev atomic.Pointer[weak.Pointer[Event]]
}

// newEvent returns the event of a record. A deletion's record has only the key; its event has
// the revision too.
func newEvent(r revision, enc []byte) *Event {
	if r.tomb {
		del := record{key: encodedKey(enc), mod: r.main}
		enc = del.encode()
	}
	return &Event{rev: r, enc: enc}
}

// Rev returns the revision of the event.
func (e *Event) Rev() int64 { return e.rev.main }

// Deleted reports whether the event is the deletion of its key.
func (e *Event) Deleted() bool { return e.rev.tomb }

// Key returns the key that changed.
func (e *Event) Key() []byte { return encodedKey(e.enc) }

// Proto returns the event as etcd's message, without prev_kv.
func (e *Event) Proto() *mvccpb.Event {
	if p := e.proto.Load(); p != nil {
		return p
	}
	p := &mvccpb.Event{Kv: &mvccpb.KeyValue{}}
	if e.rev.tomb {
		p.Type = mvccpb.Event_DELETE
	}
	if !fill(p.Kv, e.enc) {
		panic("kv: cannot decode the record of an event")
	}
	e.proto.Store(p)
	return p
}

// AppendField appends the encoding of Proto as a field of a message. In mvccpb.Event, field 1 is type and 2 is kv.
func (e *Event) AppendField(b []byte, field protowire.Number) []byte {
	b = protowire.AppendTag(b, field, protowire.BytesType)
	b = protowire.AppendVarint(b, uint64(e.size()))
	if e.rev.tomb {
		b = protowire.AppendTag(b, 1, protowire.VarintType)
		b = protowire.AppendVarint(b, uint64(mvccpb.Event_DELETE))
	}
	b = protowire.AppendTag(b, 2, protowire.BytesType)
	return protowire.AppendBytes(b, e.enc)
}

// FieldSize returns the length, in bytes, of the field that AppendField appends.
func (e *Event) FieldSize(field protowire.Number) int {
	return protowire.SizeTag(field) + protowire.SizeBytes(e.size())
}

func (e *Event) size() int {
	n := protowire.SizeTag(2) + protowire.SizeBytes(len(e.enc))
	if e.rev.tomb {
		n += protowire.SizeTag(1) + protowire.SizeVarint(uint64(mvccpb.Event_DELETE))
	}
	return n
}

// WithPrev returns Proto with prev_kv. It is for events that a watch with PrevKV got.
func (e *Event) WithPrev() *mvccpb.Event {
	if p := e.prev.Load(); p != nil {
		return p
	}
	return e.Proto()
}

// smallPrevSlack is by how many bytes a previous value may exceed twice its event's record and still
// stay in memory with the event.
const smallPrevSlack = 2 * eventOverhead

// withPrev returns an event whose WithPrev has the key's value at the previous revision. It has
// none if the key did not exist then, or if v has compacted that revision. The first watch that needs
// the value looks it up for all of them.
func (e *Event) withPrev(v *View) (*Event, error) {
	prevRev := e.rev.main - 1
	if prevRev < v.compactRev {
		bare := &Event{rev: e.rev, enc: e.enc}
		bare.prev.Store(bare.Proto())
		return bare, nil
	}

	if e.prev.Load() != nil {
		return e, nil
	}
	if w := e.largePrev.Load(); w != nil {
		if heavy := w.Value(); heavy != nil {
			return heavy, nil
		}
	}

	p := e.Proto()
	event := &mvccpb.Event{Type: p.Type, Kv: p.Kv}
	if entry := v.root.get(e.Key()); entry != nil {
		if r, found := entry.at(prevRev); found {
			kvs := make([]mvccpb.KeyValue, 1)
			switch _, err := v.load([]hit{{entry, r}}, kvs, prevRev, true); {
			case err == nil:
				event.PrevKv = &kvs[0]
			case !IsRequestError(err) || errors.Is(err, ErrLost):
				return nil, err
			}
		}
	}

	if len(event.GetPrevKv().GetValue()) > 2*len(e.enc)+smallPrevSlack {
		heavy := &Event{rev: e.rev, enc: e.enc}
		heavy.prev.Store(event)
		e.largePrev.Store(new(weak.Make(heavy)))
		return heavy, nil
	}
	e.prev.Store(event)
	return e, nil
}
