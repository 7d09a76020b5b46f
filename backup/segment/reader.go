package segment

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

// BrokenError means that the entries after a point are missing or unusable. A store that is only
// unavailable never causes it.
type BrokenError struct {
	// Last is the last point that can be restored.
	Last Point
	Err  error
}

func (e *BrokenError) Error() string {
	if errors.Is(e.Err, backup.ErrNoKey) {
		return fmt.Sprintf("%v; only if that key is lost, the last restorable point is %s", e.Err, e.Last)
	}
	return fmt.Sprintf("%v; the last restorable point is %s", e.Err, e.Last)
}

func (e *BrokenError) Unwrap() error { return e.Err }

// Reader reads the entries in a store.
type Reader struct {
	Store Store
	// KeyFile has the private keys. It may be empty if the segments are not encrypted.
	KeyFile string
}

const (
	// A segment that a listing shows may have been merged since, or the listing may be stale. So it
	// counts as missing only after several listings.
	maxListings = 4
	// maxRetries bounds the attempts without progress. The pauses add up to 16 seconds.
	maxRetries = 6
	retryPause = 250 * time.Millisecond // doubles
)

// Retry pauses after a number of failed attempts to read from a store, and reports whether to make another.
func Retry(ctx context.Context, failures int) bool {
	return failures <= maxRetries && wait.For(ctx, retryPause<<(failures-1))
}

// Available is called after an object was not found. It fails if that may only be because the store
// is unavailable. Its errors never wrap fs.ErrNotExist.
func Available(ctx context.Context, s Store) error {
	var c Catalog
	empty := func() bool { return len(c.Snapshots)+len(c.Segments) == 0 }
	if err := s.ListFrom(ctx, "conclave-", "", func(name string, size int64) bool { c.add(name, size); return empty() }); err != nil {
		return fmt.Errorf("list the backups: %s", err.Error())
	} else if empty() {
		return errors.New("all backups have disappeared; if they are in a directory, check that it is mounted")
	}
	return nil
}

// isUnusable reports whether an error is caused by the content of the store.
func isUnusable(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, backup.ErrNoKey) || errors.Is(err, fs.ErrNotExist)
}

// Entries yields the verified entries after a position, without a gap, up to the last segment of
// the window. from is usually a base's; its term should be set, and its time may be 0. The consumer
// may keep the data. The sequence ends after an error. That is a *BrokenError, which wraps
// ErrDamaged, backup.ErrNoKey or fs.ErrNotExist, unless another attempt could succeed.
func (r Reader) Entries(ctx context.Context, w Window, from Position) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		if len(w.Segments) == 0 {
			return
		}

		c := cursor{Reader: r, at: from.ID, end: w.Segments.End().Last, yield: yield, lastRestorable: Point{from.Index, from.Revision, time.Unix(0, from.Time)}}
		if i := slices.IndexFunc(w.Bases, func(b backup.Stored) bool { return b.Index == from.Index }); i >= 0 {
			c.lastRestorable = pointOf(w.Bases[i])
		}

		if err := c.run(ctx, w); isUnusable(err) {
			yield(Entry{}, &BrokenError{Last: c.lastRestorable, Err: err})
		} else if err != nil {
			yield(Entry{}, err)
		}
	}
}

// errStop means that no more entries are wanted.
var errStop = errors.New("stop")

// cursor is the state of Entries.
type cursor struct {
	Reader
	at             ID    // the last entry that the consumer has
	lastRestorable Point // the last one with a revision
	end            uint64
	yield          func(Entry, error) bool
	zstd           *zstd.Decoder
}

// run yields the entries up to c.end. If a segment is missing or unusable, it lists the store for another one with
// the same entries. Other errors are retried with a backoff.
func (c *cursor) run(ctx context.Context, w Window) (err error) {
	c.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(frameBytes))
	if err != nil {
		return err
	}
	defer c.zstd.Close()

	remaining := w.Segments
	bad := map[Name]bool{}
	var alternatives []Stored // of the last listing
	var cause error           // why the first segment with the next entry is unusable
	failures := 0
	listCount := 0

	for c.at.Index < c.end {
		startIndex := c.at.Index
		err := fmt.Errorf("the segment with log entry %d is missing: %w", startIndex+1, fs.ErrNotExist)
		for remaining[0].Last <= startIndex {
			remaining = remaining[1:]
		}

		if s, ok := containing(append(alternatives, remaining[0]), startIndex+1, bad); ok {
			if err = c.segment(ctx, s.Name); errors.Is(err, errStop) {
				return nil
			} else if err != nil {
				err = fmt.Errorf("read %s: %w", s.Name, err)
			}
			// It is missing only if a listing has shown that the store is available.
			if confirmed := listCount > 0 || !errors.Is(err, fs.ErrNotExist); confirmed && isUnusable(err) {
				bad[s.Name] = true
			}
		} else if listCount >= maxListings || (listCount > 0 && !errors.Is(cause, fs.ErrNotExist)) {
			return cause
		}

		// Progress resets the limits on retries and listings.
		if c.at.Index > startIndex {
			cause = nil
			failures = 0
			listCount = 0
		}

		if isUnusable(err) {
			cause = cmp.Or(cause, err)
			if listCount > 0 && !Retry(ctx, min(listCount, maxListings)) {
				return ctx.Err()
			}
			if alternatives, err = c.alternatives(ctx, remaining[0].Name, bad); err == nil {
				listCount++
			} else {
				// The store is unavailable, so the earlier errors do not indicate damaged content.
				bad = map[Name]bool{}
				cause = nil
				listCount = 0
			}
		}

		if err != nil {
			if failures++; !Retry(ctx, failures) {
				return errors.Join(err, ctx.Err())
			}
		}
	}
	return nil
}

// alternatives lists the segments with the next entry, in the series of a known one.
func (c *cursor) alternatives(ctx context.Context, known Name, bad map[Name]bool) ([]Stored, error) {
	found, err := Series{known.Cluster, known.Incarnation}.Containing(ctx, c.Store, c.at.Index+1, func(n Name) bool { return !bad[n] })
	if err != nil {
		return nil, fmt.Errorf("list the backups: %s", err.Error())
	} else if len(found) == 0 {
		return nil, Available(ctx, c.Store)
	}
	return found, nil
}

// containing returns the segment that reaches furthest, among those that contain an entry.
func containing(list []Stored, index uint64, bad map[Name]bool) (best Stored, ok bool) {
	for _, s := range list {
		if s.contains(index) && s.Last > best.Last && !bad[s.Name] {
			best = s
			ok = true
		}
	}
	return best, ok
}

func (c *cursor) segment(ctx context.Context, name Name) error {
	body, err := c.Store.OpenObject(ctx, name.String())
	if err != nil {
		return err
	}
	defer body.Close()
	_, err = scan(bufio.NewReader(body), name, func(f frame) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return c.frame(f)
	})
	return err
}

// frame yields the entries of a frame that the consumer does not have yet.
func (c *cursor) frame(f frame) error {
	foreign := func(id ID) bool { return id.Index == c.at.Index && !id.Matches(c.at) }
	if foreign(f.Prev) || foreign(f.Last) || f.Prev.Index > c.at.Index {
		return c.foreignError()
	}
	if f.Last.Index <= c.at.Index {
		return nil
	}

	entries, err := c.open(f)
	if err != nil {
		return err
	}

	for _, e := range entries {
		if foreign(e.ID()) {
			return c.foreignError()
		}
		if e.Index <= c.at.Index {
			continue
		}

		c.at = e.ID()
		if e.Revision > 0 {
			c.lastRestorable = Point{e.Index, e.Revision, e.Time}
		}
		if !c.yield(e, nil) || e.Index == c.end {
			return errStop
		}
	}
	return nil
}

func (c *cursor) foreignError() error {
	return damagedError("it does not continue log entry %d of term %d, so it belongs to another history", c.at.Index, c.at.Term)
}

// maxPlain bounds a decompressed frame, which ends with an entry of any size.
const maxPlain = 1 << 30

// open decrypts, decompresses and decodes a frame.
func (c *cursor) open(f frame) ([]Entry, error) {
	var body io.Reader = bytes.NewReader(f.body())
	if keys := f.keys(); keys != "" {
		if c.KeyFile == "" {
			return nil, fmt.Errorf("it is %w to %s, and no private key was specified", backup.ErrNoKey, describeKeys(keys))
		}
		var err error
		if body, err = backup.Decrypt(bufio.NewReader(body), c.KeyFile); errors.Is(err, backup.ErrNoKey) {
			return nil, fmt.Errorf("it is %w (it needs the key of %s)", err, describeKeys(keys))
		} else if err != nil {
			return nil, err
		}
	}

	if err := c.zstd.Reset(struct{ io.Reader }{body}); err != nil { // a stream, whose claimed size allocates nothing
		return nil, damagedError("%v", err)
	}
	plain, err := io.ReadAll(io.LimitReader(c.zstd, maxPlain))
	if err != nil {
		return nil, damagedError("%v", err)
	}

	payload, ok := bytes.CutPrefix(plain, f.raw[:headerSize])
	if !ok {
		return nil, damagedError("the header of a frame was altered")
	}
	return decodeEntries(f.header, payload)
}

func decodeEntries(h header, data []byte) (entries []Entry, err error) {
	at := h.Prev
	for r := bytes.NewBuffer(data); r.Len() > 0; {
		kind := r.Next(1)[0]
		term, err1 := binary.ReadUvarint(r)
		timeDelta, err2 := binary.ReadVarint(r)
		size, err3 := binary.ReadUvarint(r)
		if errors.Join(err1, err2, err3) != nil || size > uint64(r.Len()) || at.Index >= h.Last.Index {
			return nil, damagedError("entry %d is malformed", at.Index+1)
		}

		at = ID{at.Index + 1, term, at.Time + timeDelta}
		e := Entry{Index: at.Index, Term: term, Type: kind, Data: slices.Clip(r.Next(int(size)))}
		if at.Time != 0 {
			e.Time = time.Unix(0, at.Time)
		}
		entries = append(entries, e)
	}

	if at != h.Last {
		return nil, damagedError("a frame ends with entry %d, expected %d", at.Index, h.Last.Index)
	}
	entries[len(entries)-1].Revision = h.Revision
	return entries, nil
}

// KeyList returns backup.Name.Keys as abbreviated public keys.
func KeyList(keys string) (list []string) {
	for id := range strings.FieldsFuncSeq(keys, func(r rune) bool { return r == '_' }) {
		list = append(list, "age1..."+id)
	}
	return list
}

// describeKeys returns KeyList as one phrase.
func describeKeys(keys string) string { return strings.Join(KeyList(keys), " or ") }
