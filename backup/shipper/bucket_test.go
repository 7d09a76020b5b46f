package shipper

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/backup/segment"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

const pageSize = 1000

// requestCounts counts the requests to a bucket. Each page of a listing is one request.
type requestCounts struct{ List, Get, Put, Delete int }

func (r requestCounts) total() int { return r.List + r.Get + r.Put + r.Delete }

// bucket is a model of a versioned S3 bucket. A deleted object leaves a marker, which takes its
// place in a page of a listing, so that pages may be empty.
type bucket struct {
	mu      sync.Mutex
	names   []string          // sorted, with those of markers
	data    map[string][]byte // without markers
	count   requestCounts
	latency time.Duration // of each request
	perByte time.Duration // that an upload takes in addition
	slow    string        // the page with this name takes slowPage
	locked  bool
}

const slowPage = 10 * time.Minute

func (b *bucket) withLock(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// set stores an object, or a marker if data is nil.
func (b *bucket) set(name string, data []byte) {
	b.withLock(func() {
		if i, found := slices.BinarySearch(b.names, name); !found {
			b.names = slices.Insert(b.names, i, name)
		}
		if b.data[name] = data; data == nil {
			delete(b.data, name)
		}
	})
}

// takeCounts returns the requests since the last call.
func (b *bucket) takeCounts() (r requestCounts) {
	b.withLock(func() { r, b.count = b.count, requestCounts{} })
	return r
}

func (b *bucket) request(ctx context.Context, counter *int) error {
	var latency time.Duration
	if b.withLock(func() { *counter++; latency = b.latency }); latency > 0 {
		wait.For(ctx, latency)
	}
	return ctx.Err()
}

func (b *bucket) ListFrom(ctx context.Context, prefix, after string, each func(string, int64) bool) error {
	for more := true; more; {
		if err := b.request(ctx, &b.count.List); err != nil {
			return err
		}

		var names []string
		var sizes []int64
		slow := false
		b.withLock(func() {
			i, _ := slices.BinarySearch(b.names, max(prefix, after+"\x00"))
			matches := func() bool { return i < len(b.names) && strings.HasPrefix(b.names[i], prefix) }
			for end := i + pageSize; i < end && matches(); i++ {
				after = b.names[i]
				slow = slow || b.names[i] == b.slow
				if data, ok := b.data[after]; ok {
					names = append(names, after)
					sizes = append(sizes, int64(len(data)))
				}
			}
			more = matches()
		})

		if slow && !wait.For(ctx, slowPage) {
			return ctx.Err()
		}
		for i, name := range names {
			if !each(name, sizes[i]) {
				return nil
			}
		}
	}
	return nil
}

func (b *bucket) PutObject(ctx context.Context, name string, from io.ReadSeeker, _ int64) error {
	data, err := io.ReadAll(from)
	if b.perByte > 0 {
		wait.For(ctx, time.Duration(len(data))*b.perByte)
	}
	if err = errors.Join(err, b.request(ctx, &b.count.Put)); err == nil {
		b.set(name, data)
	}
	return err
}

func (b *bucket) OpenObject(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := b.request(ctx, &b.count.Get); err != nil {
		return nil, err
	}
	var data []byte
	if b.withLock(func() { data = b.data[name] }); data == nil {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(data)), nil
}

func (b *bucket) DeleteObject(ctx context.Context, name string) error {
	if err := b.request(ctx, &b.count.Delete); err != nil {
		return err
	} else if b.locked {
		return errors.New("the object is locked")
	}
	b.set(name, nil)
	return nil
}

// A historyBuilder fills the log and the bucket of a world before its members start.
type historyBuilder struct {
	*simCluster
	writer segment.Writer
}

func newHistoryBuilder(w *simCluster) *historyBuilder {
	time.Sleep(day)
	w.bucket = &bucket{data: map[string][]byte{}}
	return &historyBuilder{w, segment.Writer{Cluster: 1, Member: 1, Incarnation: incarnation}}
}

// ship adds n changes, and passes the segment of each to use.
func (p *historyBuilder) ship(n int, use func(segment.Name, []byte)) {
	at := func(e segment.Entry) segment.Position { return segment.Position{ID: e.ID(), Revision: e.Revision} }
	for range n {
		last := p.last()
		e := nextChange(last)
		p.log = append(p.log, e)
		var out bytes.Buffer
		s, err := p.writer.Write(&out, at(last), at(e), func(yield func(segment.Entry, error) bool) { yield(e, nil) })
		if err != nil {
			p.t.Fatal(err)
		}
		use(s.Name, out.Bytes())
	}
}

// addExpired adds the markers of n segments.
func (p *historyBuilder) addExpired(n int) {
	p.ship(n, func(name segment.Name, _ []byte) { p.bucket.set(name.String(), nil) })
}

// addStored adds n segments of a level.
func (p *historyBuilder) addStored(n, level int) {
	p.ship(n, func(name segment.Name, data []byte) { name.Level = level; p.bucket.set(name.String(), data) })
}

// addMerged adds the markers of n segments, and the segments of level 2 that have replaced them.
func (p *historyBuilder) addMerged(n int) {
	first := len(p.bucket.names)
	p.addStored(n, 0)
	p.merge(slices.Clone(p.bucket.names[first:]))
}

// merge replaces segments by those of level 2.
func (p *historyBuilder) merge(names []string) {
	for group := range slices.Chunk(names, fanIn*fanIn) {
		var out bytes.Buffer
		sum := segment.NewSummary(segment.Name{Cluster: 1, Incarnation: incarnation, Level: 2})
		for _, text := range group {
			name, _ := segment.ParseName(text)
			if err := sum.Append(&out, bytes.NewReader(p.bucket.data[text]), name); err != nil {
				p.t.Fatal(err)
			}
			p.bucket.set(text, nil)
		}
		p.bucket.set(sum.String(), out.Bytes())
	}
}
