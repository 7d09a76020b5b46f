package compressed

import (
	"fmt"

	"github.com/klauspost/compress/zstd"
	"go.etcd.io/bbolt"

	"github.com/conclave-kv/conclave/internal/storage/digest"
)

// maxValue is the size in bytes up to which values are compressed. No request is as large.
const maxValue = 64 << 20

// Limits are sizes in bytes. Tests set lower ones than DefaultLimits.
type Limits struct {
	// Value is the size from which on values are compressed. Smaller ones would gain little,
	// and take nearly as much time.
	Value int
	// Dictionary is the size of a dictionary. Twice as much improves the ratio by 2 %.
	Dictionary int
}

// DefaultLimits are the limits for state files.
var DefaultLimits = Limits{Value: 256, Dictionary: 64 << 10}

// A Writer compresses the values of one file. Only one goroutine at a time may use it.
type Writer struct {
	limits   Limits
	plain    *zstd.Encoder            // without a dictionary
	encoders map[string]*zstd.Encoder // by group
	loaded   uint64                   // dictionaries of the file that are among encoders
	samples  sampler
}

// NewWriter returns a Writer for a file.
func NewWriter(l Limits) *Writer {
	return &Writer{limits: l, samples: sampler{targetSize: l.Dictionary}}
}

// Begin prepares the Writer for a transaction that writes. With learn it may add dictionaries to the
// file.
func (w *Writer) Begin(tx *bbolt.Tx, learn bool) error {
	b, err := digest.Create(tx, Bucket)
	if err != nil {
		return err
	}
	if w.plain == nil || w.loaded != b.Sequence() { // it is new, or the last transaction was rolled back
		if err := w.load(tx); err != nil {
			return err
		}
	}

	if !learn {
		return nil
	}
	for _, group := range w.samples.complete() {
		if w.loaded == maxDictionaries {
			w.samples.groups = nil
			return nil
		}
		if err := w.learn(b, group); err != nil {
			return err
		}
	}
	return nil
}

// load makes the encoders for all dictionaries of the file.
func (w *Writer) load(tx *bbolt.Tx) (err error) {
	if w.plain, err = newEncoder(); err != nil {
		return err
	}
	if err := digest.VerifyBucket(tx, Bucket); err != nil {
		return err
	}

	dictionaries, err := load(tx)
	w.encoders = make(map[string]*zstd.Encoder)
	w.loaded = 0
	if err == nil && len(dictionaries) > 0 {
		w.loaded = uint64(dictionaries[len(dictionaries)-1].number)
	}

	// No checksum covers the sequence, so the next number is derived from the dictionaries.
	if b := tx.Bucket(Bucket); err == nil && digest.Enabled(tx) && b.Sequence() != w.loaded {
		err = b.SetSequence(w.loaded)
	}
	w.loaded = tx.Bucket(Bucket).Sequence()

	for i := range dictionaries {
		if err == nil {
			err = w.addEncoder(&dictionaries[i])
		}
	}
	return err
}

// learn makes a dictionary of a group's samples.
func (w *Writer) learn(b *bbolt.Bucket, group string) error {
	n, err := b.NextSequence()
	if err != nil {
		return err
	}
	d := dictionary{number: uint32(n), group: group, content: w.samples.take(group)}
	if err := digest.Put(b.Tx(), Bucket, d.key(), d.encode()); err != nil {
		return fmt.Errorf("write the dictionary for %q: %w", group, err)
	}
	w.loaded = n
	return w.addEncoder(&d)
}

func (w *Writer) addEncoder(d *dictionary) (err error) {
	w.encoders[d.group], err = newEncoder(zstd.WithEncoderDictRaw(d.number, d.content))
	return err
}

// newEncoder returns an encoder for the fastest level. The others compress pods by at most 8 % more,
// and take up to four times as long.
func newEncoder(options ...zstd.EOption) (*zstd.Encoder, error) {
	return zstd.NewWriter(nil, append(options,
		zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true),
		zstd.WithWindowSize(1<<20), zstd.WithSingleSegment(true), zstd.WithEncoderCRC(true))...)
}

// Append appends the compressed value of a key to dst. It reports false, and appends nothing, if the
// value should stay as it is, because it would not shrink by an eighth.
func (w *Writer) Append(dst, key, value []byte) ([]byte, bool) {
	if len(value) < w.limits.Value || len(value) > maxValue {
		return dst, false
	}

	group := groupOf(key)
	e := w.encoders[string(group)]
	if e == nil {
		e = w.plain
		if w.loaded < maxDictionaries {
			w.samples.add(group, value)
		}
	}

	n := len(dst)
	dst = e.EncodeAll(value, dst)
	if len(dst)-n > len(value)-len(value)/8 {
		return dst[:n], false
	}
	return dst, true
}
