package audit

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/outage"
)

// ErrNoFile means that this member has no file with records to read.
var ErrNoFile = errors.New("this member keeps no audit log that can be read; start it with --audit-log FILE")

// Bounds of a search.
const (
	// MaxFound is how many records one search returns.
	MaxFound = 1000
	// maxSearchBytes is how much it reads, in bytes.
	maxSearchBytes = 8 << 20
	// searchBlock is how much of that it reads at a time.
	searchBlock = 64 << 10
	// maxTimeSkew bounds how much older a record may be than the one before it. Records are in the order of the
	// responses, but have the times of the requests.
	maxTimeSkew = 10 * time.Minute
)

// Query says which records to find. A field that is zero matches every record.
type Query struct {
	User     string
	Method   string // a part of the method's name
	Decision Decision
	Key, End []byte // a range as in etcd's requests; matches records about any key in it
	// Since is the earliest time. Until is exclusive.
	Since, Until time.Time
	Before       uint64 // only records with lower numbers
	Limit        int    // 0 for MaxFound
}

// Found is the result of a search.
type Found struct {
	Lines []string // as they are in the file, the newest first
	// Next is the Before of the query that continues the search, 0 if nothing is left.
	Next uint64
}

// Find returns the newest records that match q. It skips compressed files. One search runs at
// a time, and reads at most 8 MiB. Errors: ErrNoFile, those of ctx and of the file system.
func (l *Log) Find(ctx context.Context, q Query) (Found, error) {
	file, err := l.file()
	if err != nil {
		return Found{}, err
	}

	select {
	case l.searchSem <- struct{}{}:
		defer func() { <-l.searchSem }()
	case <-ctx.Done():
		return Found{}, ctx.Err()
	}

	return outage.Call(ctx, l.output, func() (Found, error) { return l.find(ctx, file, q) })
}

func (l *Log) find(ctx context.Context, file *fileSink, q Query) (Found, error) {
	if q.Limit <= 0 || q.Limit > MaxFound {
		q.Limit = MaxFound
	}
	s := &search{Query: q, ctx: ctx, bytesLeft: maxSearchBytes}
	if err := s.read(l.output); err != nil {
		return Found{}, err
	}

	// The old files are listed after the present one was read. If that is rotated meanwhile, it
	// is read twice, but each of its records is returned once.
	old, err := file.Old()
	for _, name := range old {
		if err != nil || s.done || strings.HasSuffix(name, ".gz") {
			break
		}
		if err = s.read(name); errors.Is(err, os.ErrNotExist) {
			err = nil // removed, or compressed just now
		}
	}

	if !s.more {
		s.last = 0
	}
	return Found{Lines: s.found, Next: s.last}, err
}

// search reads files backwards.
type search struct {
	Query
	ctx       context.Context
	bytesLeft int64 // bytes that may still be read
	found     []string
	last      uint64 // the lowest number seen
	done      bool   // the search has stopped
	more      bool   // it stopped early, so older records may match too
}

func (s *search) read(name string) error {
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // it was only read
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return errors.Join(err, ErrNoFile)
	}
	return s.scanBackward(f, s.endOffset(f, info.Size()))
}

// endOffset returns an offset after the last record that can match. It uses a binary search over the blocks.
func (s *search) endOffset(f io.ReaderAt, size int64) int64 {
	if s.Before == 0 && s.Until.IsZero() {
		return size
	}
	blocks := int(size/searchBlock) + 1
	i := sort.Search(blocks, func(i int) bool {
		r, _ := firstRecordFrom(f, int64(i)*searchBlock, size)
		tooLate := !s.Until.IsZero() && r.Time.After(s.Until.Add(maxTimeSkew))
		tooHigh := s.Before > 0 && r.Seq >= s.Before
		return r.Seq == 0 || tooHigh || tooLate
	})
	_, at := firstRecordFrom(f, int64(i)*searchBlock, size)
	return at
}

// firstRecordFrom returns the first record that begins at an offset or later, and where. Its
// number is 0 if there is none.
func firstRecordFrom(f io.ReaderAt, from, size int64) (r foundRecord, offset int64) {
	if from >= size {
		return r, size
	}

	start := max(0, from-1) // a line that begins at from has its newline before it
	reader := bufio.NewReader(io.NewSectionReader(f, start, min(size-start, 2*maxTailBytes)))
	offset = start
	if from > 0 {
		partial, err := reader.ReadBytes('\n')
		if err != nil {
			return r, size
		}
		offset += int64(len(partial))
	}

	for { // skip the truncated lines that a crash leaves
		line, err := reader.ReadBytes('\n')
		if err != nil {
			return foundRecord{}, size
		}
		if json.Unmarshal(line, &r) == nil && r.Seq > 0 {
			return r, offset
		}
		r = foundRecord{}
		offset += int64(len(line))
	}
}

// scanBackward reads the lines before an offset, the last one first.
func (s *search) scanBackward(f io.ReaderAt, end int64) error {
	var unparsed []byte // the end of a line that begins in an earlier block
	for end > 0 && !s.done {
		if err := s.ctx.Err(); err != nil {
			return err
		}

		n := min(end, searchBlock)
		// Stop when the read budget is spent, or at a line that is too long to be a record.
		if s.bytesLeft -= n; s.bytesLeft < 0 || len(unparsed) > maxTailBytes {
			s.done = true
			s.more = true
			return nil
		}

		end -= n
		block := make([]byte, n, n+int64(len(unparsed)))
		if _, err := f.ReadAt(block, end); err != nil {
			return err
		}
		unparsed = append(block, unparsed...)

		for !s.done {
			i := bytes.LastIndexByte(unparsed, '\n')
			if i < 0 {
				break
			}
			s.addIfMatching(unparsed[i+1:])
			unparsed = unparsed[:i]
		}
	}

	// What remains is the first line of the file.
	if !s.done {
		s.addIfMatching(unparsed)
	}
	return nil
}

// foundRecord has the fields of a record that a Query is about.
type foundRecord struct {
	Seq      uint64    `json:"seq"`
	Time     time.Time `json:"time"`
	User     string    `json:"user"`
	Method   string    `json:"rpc"`
	Decision Decision  `json:"decision"`
	foundRange
	Ops []foundRange `json:"ops"`
}

type foundRange struct {
	Key []byte `json:"key"`
	End []byte `json:"range_end"`
}

// addIfMatching adds a line if it matches. It ignores lines that are cut or empty.
func (s *search) addIfMatching(line []byte) {
	var r foundRecord
	if json.Unmarshal(line, &r) != nil || r.Seq == 0 {
		return
	}
	if limit := cmp.Or(s.last, s.Before); limit > 0 && r.Seq >= limit { // seen already, or not requested
		return
	}
	if !s.Since.IsZero() && r.Time.Before(s.Since.Add(-maxTimeSkew)) {
		s.done = true
		return
	}

	s.last = r.Seq
	if !s.matches(&r) {
		return
	}

	s.found = append(s.found, strings.ToValidUTF8(string(line), "\ufffd"))
	if len(s.found) == s.Limit {
		s.done = true
		s.more = r.Seq > 1
	}
}

func (s *search) matches(r *foundRecord) bool {
	userMatches := s.User == "" || r.User == s.User
	callMatches := strings.Contains(r.Method, s.Method) && (s.Decision == "" || r.Decision == s.Decision)
	timeMatches := (s.Since.IsZero() || !r.Time.Before(s.Since)) && (s.Until.IsZero() || r.Time.Before(s.Until))
	if !userMatches || !callMatches || !timeMatches {
		return false
	}
	if len(s.Key) == 0 {
		return true
	}
	queried := foundRange{s.Key, s.End}
	return queried.overlaps(r.foundRange) || slices.ContainsFunc(r.Ops, queried.overlaps)
}

// overlaps reports whether two ranges have a key in common.
func (a foundRange) overlaps(b foundRange) bool {
	return len(b.Key) > 0 && a.endsAfter(b.Key) && b.endsAfter(a.Key)
}

// endsAfter reports whether the range reaches key or beyond. As in etcd, an empty End means a single key, and
// a single zero byte means no upper bound.
func (a foundRange) endsAfter(key []byte) bool {
	switch {
	case len(a.End) == 0:
		return bytes.Compare(key, a.Key) <= 0
	case len(a.End) == 1 && a.End[0] == 0:
		return true
	}
	return bytes.Compare(key, a.End) < 0
}
