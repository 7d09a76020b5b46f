package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"io"
	"strings"
	"time"
)

// ErrDamaged means that a segment was read, and is not what its name says.
var ErrDamaged = errors.New("the segment is damaged")

func damagedError(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

// Entry is a committed entry of the Raft log.
type Entry struct {
	Index, Term uint64
	// Time is when the leader appended the entry. It may be zero.
	Time time.Time
	// Type and Data are Raft's.
	Type uint8
	Data []byte
	// Revision is the revision after this entry, or 0 if it was not recorded. The last entry of each
	// segment has one, and a replay must compare it with its own.
	Revision int64
}

// ID identifies an entry. Term and Time (in Unix nanoseconds) are 0 if they are unknown.
type ID struct {
	Index, Term uint64
	Time        int64
}

// ID returns the identity of the entry.
func (e Entry) ID() ID {
	id := ID{Index: e.Index, Term: e.Term}
	if !e.Time.IsZero() {
		id.Time = e.Time.UnixNano()
	}
	return id
}

// Matches reports whether both may be the same entry.
func (a ID) Matches(b ID) bool {
	termMatches := a.Term == b.Term || a.Term == 0 || b.Term == 0
	timeMatches := a.Time == b.Time || a.Time == 0 || b.Time == 0
	return a.Index == b.Index && termMatches && timeMatches
}

// Position is the state after an entry.
type Position struct {
	ID
	Revision int64
}

// A frame consists of:
//   - a header, big endian
//   - the size of the body, 4 bytes
//   - the body: the header again and the entries, compressed with zstd and then encrypted with age
//   - the CRC-32C of all that
//
// An entry consists of its type, varints of its term, of its time minus the previous entry's, and
// of the size of its data, and the data.
type header struct {
	Magic       [8]byte
	Cluster     uint64
	Incarnation [32]byte
	// Prev is the entry before the first.
	Prev, Last ID
	// From is the time of the first entry.
	From int64
	// After and Revision are the revisions after Prev and Last, 0 if they were not recorded.
	After, Revision int64
	// Keys is backup.Name.Keys, padded with zeros. It is empty if the body is not encrypted.
	Keys [72]byte
}

// magic ends with the version of the format.
var magic = [8]byte{'c', 'o', 'n', 'c', 's', 'e', 'g', 1}

var (
	headerSize = binary.Size(header{})
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

func (h header) appendTo(b []byte) []byte {
	b, _ = binary.Append(b, binary.BigEndian, h) // the type has a fixed size
	return b
}

func (h header) keys() string { return strings.TrimRight(string(h.Keys[:]), "\x00") }

// frame is a frame whose checksum is correct.
type frame struct {
	header
	raw []byte // the entire encoded frame
}

func (f frame) body() []byte { return f.raw[headerSize+4 : len(f.raw)-4] }

// readFrame reads the next frame into buf. Errors: io.EOF if there is none, ErrDamaged, those of r.
func readFrame(r io.Reader, buf *bytes.Buffer) (f frame, err error) {
	buf.Reset()
	fill := func(n int64) error {
		_, err := io.CopyN(buf, r, n) // allocates only for data that exists
		if errors.Is(err, io.EOF) && buf.Len() > 0 {
			return damagedError("it is truncated")
		}
		return err
	}

	// Read the header and the 4-byte size of the body.
	if err := fill(int64(headerSize) + 4); err != nil {
		return f, err
	}
	if _, err := binary.Decode(buf.Bytes(), binary.BigEndian, &f.header); err != nil || f.Magic != magic {
		return f, damagedError("unknown format; it may be from a newer version of conclave")
	}

	// Read the body and the 4-byte checksum.
	if err := fill(int64(binary.BigEndian.Uint32(buf.Bytes()[headerSize:])) + 4); err != nil {
		return f, err
	}
	f.raw = buf.Bytes()
	if end := len(f.raw) - 4; crc32.Checksum(f.raw[:end], castagnoli) != binary.BigEndian.Uint32(f.raw[end:]) {
		return f, damagedError("checksum mismatch")
	}
	if f.Last.Index <= f.Prev.Index {
		return f, damagedError("a frame has no entries")
	}
	return f, nil
}

// Summary describes the frames of a segment.
type Summary struct {
	Stored
	// End is the position after the last entry.
	End Position
}

// add adds the next frame, which may overlap the earlier ones.
func (s *Summary) add(f frame) error {
	switch {
	case f.Cluster != s.Cluster || string(f.Incarnation[:]) != s.Incarnation:
		return damagedError("it belongs to another cluster (%x, incarnation %q)", f.Cluster, f.Incarnation[:])
	case s.Size == 0:
		s.First = f.Prev.Index + 1
		s.After = f.After
		s.From = time.Unix(0, f.From).UTC().Truncate(time.Second)
	case f.Prev.Index > s.Last || (f.Prev.Index == s.Last && !f.Prev.Matches(s.End.ID)):
		return damagedError("a frame does not continue entry %d", s.Last)
	}

	if f.Last.Index > s.Last {
		s.End = Position{f.Last, f.Revision}
		s.Last = f.Last.Index
		s.Revision = f.Revision
		s.To = time.Unix(0, f.Last.Time).UTC().Truncate(time.Second)
	}

	// Chain the frame's checksum, its last 4 bytes, into the segment's sum.
	sum := fnv.New64a()
	sum.Write(binary.BigEndian.AppendUint64(nil, s.Sum))
	sum.Write(f.raw[len(f.raw)-4:])
	s.Sum = sum.Sum64()
	s.Size += int64(len(f.raw))
	return nil
}

// scan passes the frames of a segment to each, and finally compares them with the segment's name.
func scan(r io.Reader, name Name, each func(frame) error) (Summary, error) {
	s := NewSummary(name)
	var buf bytes.Buffer
	for {
		f, err := readFrame(r, &buf)
		switch {
		case errors.Is(err, io.EOF) && s.Size == 0:
			return s, damagedError("it is empty")
		case errors.Is(err, io.EOF) && s.Last < name.Last:
			return s, damagedError("it is truncated after entry %d", s.Last)
		case errors.Is(err, io.EOF) && s.String() != name.String():
			return s, damagedError("its content does not match its name")
		case errors.Is(err, io.EOF):
			return s, nil
		case err != nil:
			return s, err
		}

		if err := s.add(f); err != nil {
			return s, err
		}
		if s.First != name.First {
			return s, damagedError("it begins with entry %d, expected %d", s.First, name.First)
		}
		if err := each(f); err != nil {
			return s, err
		}
	}
}

// NewSummary returns the summary of an empty segment with the cluster, incarnation, member and level of n.
func NewSummary(n Name) Summary {
	return Summary{Stored: Stored{Name: Name{Cluster: n.Cluster, Incarnation: n.Incarnation, Member: n.Member, Level: n.Level}}}
}

// Verify reads a segment and verifies everything that needs no key. Errors: ErrDamaged, those of r.
func Verify(r io.Reader, name Name) (Summary, error) {
	return scan(r, name, func(frame) error { return nil })
}

// Append verifies a segment, and appends it to the merged one that s describes and w receives.
// After an error, both are unusable.
func (s *Summary) Append(w io.Writer, r io.Reader, name Name) error {
	_, err := scan(r, name, func(f frame) error {
		if err := s.add(f); err != nil {
			return err
		}
		_, err := w.Write(f.raw)
		return err
	})
	return err
}
