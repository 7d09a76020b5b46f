package tree

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client/revert"
)

// maxAttempts bounds how often compactions may restart a measurement.
const maxAttempts = 8

// Options say what to measure.
type Options struct {
	Prefix       string
	Depth, Limit int  // the number of levels, and of entries to keep; memory is proportional to their product
	BySize       bool // the order of the entries; otherwise by name
	// Progress begins a step that reads a number of keys or revisions, and returns the function for its progress.
	Progress func(noun string, total int64) func(done int64)
}

// An Entry is a key, or all keys with a prefix that ends in a slash. Bytes counts names and current values.
type Entry struct {
	Name    []byte   `json:"name"`
	Keys    int64    `json:"keys"`
	Bytes   int64    `json:"bytes"`
	Entries []*Entry `json:"entries,omitempty"`
	parent  *Entry
	depth   int
}

// A Tree is the entry of the prefix at one revision. Its history is the old versions, including deletions.
type Tree struct {
	Entry
	Revision        int64 `json:"revision"`
	Omitted         int64 `json:"omitted_entries"`
	HistoryVersions int64 `json:"history_versions"`
	HistoryBytes    int64 `json:"history_bytes"`

	opts    Options
	last    *Entry // the deepest entry that contains the previous key
	largest []*Entry
}

// Measure reads the keys and their history. If a compaction removes what it is reading, it starts again.
func Measure(ctx context.Context, c *revert.Cluster, opts Options) (*Tree, error) {
	oldest := int64(1)
	for n := 1; ; n++ {
		t := &Tree{Entry: Entry{Name: []byte(opts.Prefix)}, opts: opts}
		t.last = &t.Entry
		err := t.read(ctx, c, oldest)
		if compacted, ok := errors.AsType[*revert.CompactedError](err); ok {
			oldest = compacted.Revision
		} else {
			oldest = 1 // only a watch from there always reports the compacted revision
		}
		if !errors.Is(err, rpctypes.ErrCompacted) || n == maxAttempts {
			return t, err
		}
	}
}

func (t *Tree) read(ctx context.Context, c *revert.Cluster, oldest int64) (err error) {
	keys := revert.Prefix(t.opts.Prefix)
	if t.Revision, err = c.Revision(ctx, keys); err != nil {
		return err
	}

	countVersion := func(kv *mvccpb.KeyValue) {
		t.HistoryVersions++
		t.HistoryBytes += size(kv)
	}

	progress := t.opts.Progress("revision", t.Revision-oldest+1)
	err = c.Events(ctx, keys, oldest, t.Revision, func(events []*mvccpb.Event) error {
		for _, e := range events {
			if e.Kv.ModRevision > oldest || e.Type == mvccpb.DELETE { // the scan of oldest finds its puts
				countVersion(e.Kv)
			}
			progress(e.Kv.ModRevision - oldest)
		}
		return nil
	})

	if err == nil {
		err = t.scan(ctx, c, oldest, countVersion)
	}
	if err == nil {
		err = t.scan(ctx, c, t.Revision, t.add)
	}

	// The totals so far include the current versions, which are not history.
	t.HistoryVersions -= t.Keys
	t.HistoryBytes -= t.Bytes
	t.link()
	return err
}

func (t *Tree) scan(ctx context.Context, c *revert.Cluster, revision int64, each func(*mvccpb.KeyValue)) error {
	keys := revert.Prefix(t.opts.Prefix)
	countCtx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	resp, err := c.Client.Get(countCtx, keys.Key, clientv3.WithRange(keys.End), clientv3.WithRev(revision), clientv3.WithCountOnly())
	if err != nil {
		return err
	}

	next := c.Scan(ctx, keys, revision)
	progress := t.opts.Progress("key", resp.Count)
	for done := int64(1); ; done++ {
		kv, err := next()
		if kv == nil {
			return err
		}
		each(kv)
		progress(done)
	}
}

func size(kv *mvccpb.KeyValue) int64 { return int64(len(kv.Key) + len(kv.Value)) }

// add counts the next key in order. A level has at least one byte before its slash, so that the first
// level of /a/b is /a/, and not / alone.
func (t *Tree) add(kv *mvccpb.KeyValue) {
	for t.last != &t.Entry && !t.last.contains(kv.Key) {
		t.closeLast()
	}

	// Open an entry for each further level of the key, down to the maximum depth.
	for t.last.depth < t.opts.Depth && (t.last == &t.Entry || len(t.last.Name) < len(kv.Key)) {
		name := kv.Key
		from := min(len(t.last.Name)+1, len(kv.Key))
		if slash := bytes.IndexByte(name[from:], '/'); slash >= 0 {
			name = name[:from+slash+1]
		}
		t.last = &Entry{Name: name, parent: t.last, depth: t.last.depth + 1}
	}

	for e := t.last; e != nil; e = e.parent {
		e.Keys++
		e.Bytes += size(kv)
	}
}

func (e *Entry) contains(key []byte) bool {
	isPrefix := len(e.Name) > len(e.parent.Name)+1 && e.Name[len(e.Name)-1] == '/'
	return isPrefix && bytes.HasPrefix(key, e.Name)
}

func (t *Tree) closeLast() {
	t.largest = append(t.largest, t.last)
	t.last = t.last.parent
	// Trim only at twice the limit, to amortize the sorting.
	if len(t.largest)/2 > t.opts.Limit {
		t.trim()
	}
}

// trim keeps the largest entries. These include their parents, which are at least as large and first by name.
func (t *Tree) trim() {
	slices.SortFunc(t.largest, func(a, b *Entry) int { return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), byName(a, b)) })
	keep := min(len(t.largest), t.opts.Limit)
	t.Omitted += int64(len(t.largest) - keep)
	t.largest = t.largest[:keep]
}

func byName(a, b *Entry) int { return bytes.Compare(a.Name, b.Name) }

// link adds the entries that were kept to their parents.
func (t *Tree) link() {
	for t.last != &t.Entry {
		t.closeLast()
	}
	t.trim()
	if !t.opts.BySize {
		slices.SortFunc(t.largest, byName)
	}
	for _, e := range t.largest {
		e.parent.Entries = append(e.parent.Entries, e)
	}
}
