package compressed

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/zstd"
	"go.etcd.io/bbolt"
)

// maxBlockBytes is the maximum decompressed size of a Zstandard block, and minBlockBytes its minimum encoded size.
// Together they bound the compression ratio.
const (
	maxBlockBytes = 128 << 10
	minBlockBytes = 4
)

// Length returns the size of a compressed value after decompression. Error: errDamaged.
func Length(frame []byte) (int, error) {
	h, err := headerOf(frame)
	return int(h.FrameContentSize), err
}

// headerOf checks the size that a frame claims to have, since a reader allocates that much.
func headerOf(frame []byte) (h zstd.Header, err error) {
	if err := h.Decode(frame); err != nil {
		return h, fmt.Errorf("%w: %w", errDamaged, err)
	}
	if maxSize := uint64(len(frame)) / minBlockBytes * maxBlockBytes; !h.HasFCS || h.FrameContentSize > min(maxValue, maxSize) {
		return h, fmt.Errorf("%w: %d bytes cannot hold a value of %d bytes", errDamaged, len(frame), h.FrameContentSize)
	}
	return h, nil
}

// A Reader decompresses values of one file. The file may be replaced by a copy to which dictionaries
// were added. The zero value is ready for use. Safe for concurrent use.
type Reader struct {
	decoder atomic.Pointer[decoder]
	mu      sync.Mutex // held to replace decoder
}

// A decoder knows some dictionaries. It never changes.
type decoder struct {
	*zstd.Decoder
	numbers map[uint32]bool
}

// Append appends the decompressed value to dst, whose capacity must suffice; see Length. The
// transaction is the one in which the value was read. Error: errDamaged.
func (r *Reader) Append(tx *bbolt.Tx, dst, frame []byte) ([]byte, error) {
	h, err := headerOf(frame)
	if err != nil {
		return dst, err
	}
	d, err := r.decoderFor(tx, h.DictionaryID)
	if err != nil {
		return dst, err
	}

	out, err := d.DecodeAll(frame, dst)
	if err == nil && len(out)-len(dst) != int(h.FrameContentSize) {
		err = fmt.Errorf("length is %d bytes, expected %d", len(out)-len(dst), h.FrameContentSize)
	}
	if err != nil {
		return dst, fmt.Errorf("%w: %w", errDamaged, err)
	}
	return out, nil
}

// Check returns errDamaged if a dictionary of the file is damaged.
func (r *Reader) Check(tx *bbolt.Tx) error {
	if tx.Bucket(Bucket) == nil {
		return nil
	}
	_, err := r.decoderFor(tx, 0)
	return err
}

// decoderFor returns a decoder with a dictionary; 0 means none.
func (r *Reader) decoderFor(tx *bbolt.Tx, number uint32) (*decoder, error) {
	if d := r.decoder.Load(); d != nil && (number == 0 || d.numbers[number]) {
		return d, nil
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	all, err := load(tx)
	if err != nil {
		return nil, err
	}

	d := &decoder{numbers: make(map[uint32]bool)}
	options := []zstd.DOption{zstd.WithDecoderConcurrency(0), zstd.WithDecoderLowmem(true), zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxWindow(maxValue)}
	for _, dict := range all {
		d.numbers[dict.number] = true
		options = append(options, zstd.WithDecoderDictRaw(dict.number, dict.content))
	}
	if number != 0 && !d.numbers[number] {
		return nil, fmt.Errorf("%w: its dictionary %d is missing", errDamaged, number)
	}

	if d.Decoder, err = zstd.NewReader(nil, options...); err != nil {
		return nil, err
	}
	r.decoder.Store(d)
	return d, nil
}
