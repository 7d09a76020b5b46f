package kv

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"unsafe"

	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// In a checksummed file, each record of the key bucket has an envelope:
//
//	mark (1 byte) | checksum of the head (4) | checksum of the value (4, if there is a value) | body
//
// The body is the record as a legacy file has it, without packedMark. The value is the content of its
// field for the plain or compressed value. The head is the rest of the body, and the mark. Both
// checksums are CRC-32C and start from a hash of the revision, so a record only verifies in its own place.
//
// To offset the size of the envelope, the body of a put is usually relative to its revision: it has no mod_revision,
// the distance to create_revision, and the version minus one. All three are zero, and so omitted, for a new key.
// A record that another program has encoded in another way stays as it is, with its mod_revision.
//
// No protobuf message begins with one of the marks. Whether a file is checksummed does not depend on its
// records, so a damaged mark cannot make a record pass as a legacy one.
const (
	markBare    = 1 // a deletion, or an empty value
	markPlain   = 3
	markPacked  = 5
	markMissing = 6 // a placeholder, see MissingValue
	markLost    = 7 // a placeholder, see LostValue

	shortEnvelope = 5
	longEnvelope  = 9
)

// envelopeLen returns the length of a stored record's envelope, or 0 if it has none.
func envelopeLen(stored []byte) int {
	n := 0
	if len(stored) > 0 {
		switch stored[0] {
		case markPlain, markPacked:
			n = longEnvelope
		case markBare, markMissing, markLost:
			n = shortEnvelope
		}
	}
	if len(stored) < n {
		return 0
	}
	return n
}

// hash is the hash of a revision for checksums and digests. It is part of the file format.
func (r revision) hash() uint64 {
	return digest.Mix(digest.Mix(uint64(r.main)) + uint64(packRev(r).bits))
}

func valueSum(hash uint64, value []byte) uint32 {
	return crc32.Update(uint32(hash>>32), castagnoli, value)
}

// An envelope is a decoded record of a checksummed file. It shares the memory of the stored record.
type envelope struct {
	record   // value is the stored one, which may be compressed
	mark     byte
	body     []byte
	relative bool   // the body is relative to the revision; record is not
	sum      uint32 // the stored checksum of the value
}

// decodeBody finds the fields of the body, and reports whether it is well formed.
func (e *envelope) decodeBody() bool {
	if !e.decode(e.body) {
		return false
	}
	ok := true
	if e.mark == markPacked {
		_, e.value, ok = packedValue(e.body)
	}
	return ok
}

func (e *envelope) headSum(hash uint64) uint32 {
	seed := uint32(hash) ^ uint32(e.mark)
	if len(e.value) == 0 {
		return crc32.Update(seed, castagnoli, e.body)
	}
	at := int(uintptr(unsafe.Pointer(&e.value[0])) - uintptr(unsafe.Pointer(&e.body[0]))) // the value is a part of the body
	sum := crc32.Update(seed, castagnoli, e.body[:at])
	if rest := e.body[at+len(e.value):]; len(rest) > 0 {
		sum = crc32.Update(sum, castagnoli, rest)
	}
	return sum
}

// open decodes a stored record and verifies its head. Error: *Damage of kind DamagedFile.
func (e *envelope) open(r revision, stored []byte) error {
	n := envelopeLen(stored)
	if n == 0 {
		return damagedRecord(r, "has no checksum")
	}

	e.mark = stored[0]
	e.body = stored[n:]
	if !e.decodeBody() || e.headSum(r.hash()) != binary.BigEndian.Uint32(stored[1:]) {
		return damagedRecord(r, "does not match its checksum")
	}
	e.relative = e.resolve(r)
	if n == longEnvelope {
		e.sum = binary.BigEndian.Uint32(stored[shortEnvelope:])
	}
	return nil
}

// resolve completes a record that was decoded from a body, and reports whether that was relative.
func (rec *record) resolve(r revision) bool {
	if rec.mod != 0 || r.tomb || len(rec.key) == 0 {
		return false
	}
	rec.create = r.main - rec.create
	rec.mod = r.main
	rec.version++
	return true
}

// appendBody appends the encoding of the record, whose value may be compressed.
func (e *envelope) appendBody(b []byte) []byte {
	if e.mark != markPacked {
		return e.appendTo(b)
	}
	rec := e.record
	rec.value = nil
	return appendBytesField(rec.appendTo(b), tagPacked, e.value)
}

// unsealed returns an opened record as a legacy file stores it. The result is the body, or replaces the
// content of buf.
func (e *envelope) unsealed(buf []byte) []byte {
	if !e.relative && e.mark != markPacked {
		return e.body
	}
	if size := 1 + e.size(); cap(buf) < size {
		buf = make([]byte, 0, size)
	}
	buf = buf[:0]
	if e.mark == markPacked {
		buf = append(buf, packedMark)
	}
	if !e.relative {
		return append(buf, e.body...)
	}
	return e.appendBody(buf)
}

// verifyValue returns a *Damage unless the opened record has its value.
func (e *envelope) verifyValue(r revision) error {
	switch {
	case e.mark == markMissing:
		return damagedValue(MissingValue, r, e.record)
	case e.mark == markLost:
		return damagedValue(LostValue, r, e.record)
	case e.mark != markBare && valueSum(r.hash(), e.value) != e.sum:
		return damagedValue(DamagedValue, r, e.record)
	}
	return nil
}

// head returns the record without its value, in new memory.
func (e *envelope) head() []byte {
	rec := e.record
	rec.value = nil
	return rec.encode()
}

// appendSealed appends a record with its envelope. body is in the form of a legacy file, without packedMark.
// It replaces markPlain by markBare if there is no value.
func appendSealed(b []byte, r revision, mark byte, body []byte) ([]byte, error) {
	e := envelope{mark: mark, body: body}
	if !e.decodeBody() {
		return nil, fmt.Errorf("%w: record %v cannot be decoded", ErrCorrupt, r)
	}
	put := !r.tomb && len(e.key) > 0
	if put && e.mod != r.main {
		return nil, fmt.Errorf("%w: record %v contains revision %d", ErrCorrupt, r, e.mod)
	}

	if mark == markPlain && len(e.value) == 0 {
		e.mark = markBare
	}
	// Leave space for the checksums, which are computed over the final body.
	start := len(b)
	b = append(b, e.mark, 0, 0, 0, 0)
	if e.mark == markPlain || e.mark == markPacked {
		b = append(b, 0, 0, 0, 0)
	}

	bodyStart := len(b)
	if put && bytes.Equal(e.appendBody(b)[bodyStart:], body) { // decoding restores the same bytes
		e.create = r.main - e.create
		e.mod = 0
		e.version--
		b = e.appendBody(b)
	} else {
		b = append(b, body...)
	}
	e.body = b[bodyStart:]
	e.decodeBody() // it was well formed before

	hash := r.hash()
	binary.BigEndian.PutUint32(b[start+1:], e.headSum(hash))
	if bodyStart-start == longEnvelope {
		binary.BigEndian.PutUint32(b[start+shortEnvelope:], valueSum(hash, e.value))
	}
	return b, nil
}

// verify opens a stored record and verifies its value too.
func (e *envelope) verify(r revision, stored []byte) error {
	if err := e.open(r, stored); err != nil {
		return err
	}
	return e.verifyValue(r)
}

// VerifyRecord checks a record of a checksummed file against its checksums. id is its key in the key
// bucket. It does not need the file, and so does not check that a compressed value's dictionary is there.
// Error: *Damage.
func VerifyRecord(id, stored []byte) error {
	r, err := parseRevKey(id)
	if err != nil {
		return asDamage(err)
	}
	var e envelope
	return e.verify(r, stored)
}
