package segment

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"iter"

	"github.com/klauspost/compress/zstd"

	"github.com/conclave-kv/conclave/backup"
)

// frameBytes is the uncompressed size at which a frame ends. It bounds the memory of writers and readers.
const frameBytes = 1 << 20

// Writer encodes segments. It is not safe for concurrent use.
type Writer struct {
	Cluster, Member uint64
	Incarnation     string
	// To are the public keys to encrypt to, and Keys describes them as backup.Name.Keys does.
	To   []backup.Recipient
	Keys string

	zstd              *zstd.Encoder
	plain, compressed []byte
	out               bytes.Buffer
}

// Write writes a segment with the entries after the position from, up to the position to.
func (w *Writer) Write(out io.Writer, from, to Position, entries iter.Seq2[Entry, error]) (Summary, error) {
	s := NewSummary(Name{Cluster: w.Cluster, Incarnation: w.Incarnation, Member: w.Member})
	h := header{Magic: magic, Cluster: w.Cluster, Prev: from.ID, Last: from.ID, After: from.Revision}
	copy(h.Incarnation[:], w.Incarnation)
	if len(w.To) > 0 {
		copy(h.Keys[:], cmp.Or(w.Keys, "unknown"))
	}

	beginFrame := func() { w.plain = append(w.plain[:0], make([]byte, headerSize)...) }
	beginFrame()
	for e, err := range entries {
		if err != nil {
			return s, err
		}
		if e.Index != h.Last.Index+1 || e.Index > to.Index {
			return s, fmt.Errorf("got log entry %d after entry %d", e.Index, h.Last.Index)
		}

		id := e.ID()
		if h.Last == h.Prev {
			h.From = id.Time
		}
		w.plain = binary.AppendUvarint(append(w.plain, e.Type), e.Term)
		w.plain = binary.AppendVarint(w.plain, id.Time-h.Last.Time)
		w.plain = append(binary.AppendUvarint(w.plain, uint64(len(e.Data))), e.Data...)
		h.Last = id

		// A frame ends at the last entry, or when it is full.
		if e.Index == to.Index {
			h.Revision = to.Revision
		} else if len(w.plain) < frameBytes {
			continue
		}

		f, err := w.seal(h)
		if err != nil {
			return s, err
		}
		if err := s.add(f); err != nil {
			return s, err
		}
		if _, err := out.Write(f.raw); err != nil {
			return s, err
		}

		h.Prev = h.Last
		h.After = 0
		beginFrame()
	}

	if s.Last != to.Index {
		return s, fmt.Errorf("the log ends before entry %d", to.Index)
	}
	return s, nil
}

// seal turns w.plain into a frame, which is valid until the next call.
func (w *Writer) seal(h header) (f frame, err error) {
	if w.zstd == nil {
		w.zstd, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(frameBytes), zstd.WithEncoderCRC(false), zstd.WithSingleSegment(false))
		if err != nil {
			return f, err
		}
	}

	copy(w.plain, h.appendTo(nil))
	w.compressed = w.zstd.EncodeAll(w.plain, w.compressed[:0])

	w.out.Reset()
	w.out.Write(w.plain[:headerSize])
	w.out.Write([]byte{0, 0, 0, 0}) // placeholder for the size of the body
	if len(w.To) == 0 {
		w.out.Write(w.compressed)
	} else if err := encrypt(&w.out, w.compressed, w.To); err != nil {
		return f, err
	}

	binary.BigEndian.PutUint32(w.out.Bytes()[headerSize:], uint32(w.out.Len()-headerSize-4))
	w.out.Write(binary.BigEndian.AppendUint32(nil, crc32.Checksum(w.out.Bytes(), castagnoli)))
	return frame{h, w.out.Bytes()}, nil
}

func encrypt(out io.Writer, data []byte, to []backup.Recipient) error {
	w, err := backup.Encrypt(out, to)
	if err != nil {
		return err
	}
	if _, err := w.Write(data); err != nil {
		return err
	}
	return w.Close()
}
