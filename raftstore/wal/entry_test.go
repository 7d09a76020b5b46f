package wal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// fullEntry has a value in every field that raft.Log has.
func fullEntry(t *testing.T) *raft.Log {
	l := &raft.Log{
		Index:      300,
		Term:       1 << 40,
		Type:       raft.LogConfiguration,
		Data:       []byte("data"),
		Extensions: []byte("extensions"),
		AppendedAt: time.Unix(1_800_000_000, 123_456_789),
	}
	v := reflect.ValueOf(*l)
	for i := range v.NumField() {
		if v.Field(i).IsZero() {
			t.Fatalf("raft.Log has a field %s that the codec does not know", v.Type().Field(i).Name)
		}
	}
	return l
}

func sameEntry(a, b *raft.Log) bool {
	return a.Index == b.Index && a.Term == b.Term && a.Type == b.Type && bytes.Equal(a.Data, b.Data) &&
		bytes.Equal(a.Extensions, b.Extensions) && a.AppendedAt.Equal(b.AppendedAt)
}

func TestEntry_everyField(t *testing.T) {
	full := fullEntry(t)
	logs := []*raft.Log{full, {Index: 1}, {Index: 1 << 63, Term: 1<<64 - 1, Type: raft.LogNoop}}
	for i := range reflect.TypeFor[raft.Log]().NumField() { // each field empty, and each alone
		without := *full
		alone := raft.Log{Index: 9}
		reflect.ValueOf(&without).Elem().Field(i).SetZero()
		reflect.ValueOf(&alone).Elem().Field(i).Set(reflect.ValueOf(full).Elem().Field(i))
		logs = append(logs, &without, &alone)
	}

	for _, synced := range []uint64{0, 7, 299, 1 << 50} {
		for _, l := range logs {
			var got raft.Log
			b := appendEntry(nil, l, synced)
			gotSynced, err := decodeEntry(b, &got)
			if err != nil || !sameEntry(&got, l) {
				t.Errorf("got %v, want %v: %v", got, *l, err)
			}
			if gotSynced != min(synced, l.Index) {
				t.Errorf("entry %d was written when %d was durable, not %d: %v", l.Index, synced, gotSynced, err)
			}

			// The decoded data must alias the buffer, so clearing the buffer clears it too.
			clear(b)
			if got := got; !bytes.Equal(got.Data, make([]byte, len(l.Data))) {
				t.Error("decodeEntry copied")
			}
		}
	}
}

// Extensions and data are beside each other in memory. Appending to one must not change the
// other.
func TestEntry_extensionsEnd(t *testing.T) {
	want := fullEntry(t)
	var got raft.Log
	if _, err := decodeEntry(appendEntry(nil, want, 0), &got); err != nil {
		t.Fatal(err)
	}
	got.Extensions = append(got.Extensions, "more"...)
	if got.Extensions = got.Extensions[:len(want.Extensions)]; !sameEntry(&got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// Any changed bit and any missing end is noticed.
func TestCVE202015106And202015112_craftedLogRecords(t *testing.T) {
	b := appendEntry(nil, fullEntry(t), 0)
	var l raft.Log
	for i := range b {
		for bit := range 8 {
			b[i] ^= 1 << bit
			if _, err := decodeEntry(b, &l); !errors.Is(err, errBadEntry) {
				t.Errorf("bit %d of byte %d: %v", bit, i, err)
			}
			b[i] ^= 1 << bit
		}
		if _, err := decodeEntry(b[:i], &l); !errors.Is(err, errBadEntry) {
			t.Errorf("cut to %d bytes: %v", i, err)
		}
	}
}

func TestEntry_allocations(t *testing.T) {
	testkit.SkipIfShort(t, "the race detector allocates too")
	l := fullEntry(t)
	l.Data = make([]byte, 1000)
	var b []byte
	var got raft.Log
	if n := testing.AllocsPerRun(100, func() {
		b = appendEntry(b[:0], l, 0)
		if _, err := decodeEntry(b, &got); err != nil {
			t.Fatal(err)
		}
	}); n > 0 {
		t.Errorf("encoding and decoding allocate %v times", n)
	}
}

// Bytes are either refused, or encoding the decoded entry returns the same bytes.
func FuzzEntry(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	for _, l := range []*raft.Log{
		{Index: 1, Term: 1, Data: []byte("x")},
		{Index: 20, Term: 3, Type: raft.LogNoop, Extensions: RecordCommit(19), AppendedAt: time.Unix(5, 7)},
	} {
		f.Add(appendEntry(nil, l, 12)[entryTypeOffset:])
	}

	f.Fuzz(func(t *testing.T, body []byte) {
		b := binary.LittleEndian.AppendUint32(make([]byte, entryChecksumLen), uint32(entryTypeOffset+len(body)))
		b = append(b, body...)
		binary.LittleEndian.PutUint32(b, crc32.Checksum(b[entryChecksumLen:], castagnoli))

		var l raft.Log
		synced, err := decodeEntry(b, &l)
		if err != nil {
			if !errors.Is(err, errBadEntry) {
				t.Fatal(err)
			}
			return
		}

		if encoded := appendEntry(nil, &l, synced); !bytes.Equal(encoded, b) {
			t.Fatalf("%x is read as %v, which is written as %x: %v", b, l, encoded, err)
		}
	})
}
