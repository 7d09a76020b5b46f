package merge

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/member/repair"
	"github.com/conclave-kv/conclave/mesh"
)

// kindMerge sends a query to a member.
const kindMerge mesh.Kind = 48

const (
	// responseBytes is the size at which a response ends. The next call gets the rest.
	responseBytes = 4 << 20
	itemOverhead  = 64
	// callTimeout allows for the first query, which reads the peer's whole file.
	callTimeout = 10 * time.Minute
	// idleTimeout is how long files stay open after a query.
	idleTimeout = 30 * time.Second
	// rescanFactor limits the share of time that is spent on reading a file that keeps changing.
	rescanFactor = 10
)

// The files of a member, as query.File numbers them. Other members receive these numbers.
const (
	stateFile = 0
	asideFile = 1 // set aside by an earlier repair
)

type response struct {
	Items []item `json:"items"`
	More  bool   `json:"more,omitempty"`
}

// A Reader reads what is intact in a member's files. They may be damaged, missing or in use. It opens
// them on demand, and never changes them. Safe for concurrent use.
type Reader struct {
	// Withhold, if set before Serve, says when other members get no records.
	Withhold func() bool

	paths []string
	limit int // responseBytes; less in tests

	mu     sync.Mutex
	files  map[int]*file // nil after Close
	rescan map[int]time.Time
	idle   *time.Timer
}

// NewReader returns a Reader for a state file, and a copy that an earlier repair may have set aside.
func NewReader(state, aside string) *Reader {
	paths := []string{stateFile: state, asideFile: aside}
	return &Reader{paths: paths, limit: responseBytes, files: map[int]*file{}, rescan: map[int]time.Time{}}
}

// Close closes the files. It waits for a query in progress.
func (r *Reader) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.release()
	r.files = nil
}

func (r *Reader) release() {
	for _, f := range r.files {
		f.close()
	}
	clear(r.files)
	if r.idle != nil {
		r.idle.Stop()
	}
}

// Value returns the verified record with an ID as an encoded mvccpb.KeyValue, or nil if no page has an intact copy.
// The first call reads the whole files.
func (r *Reader) Value(ctx context.Context, id []byte) []byte {
	for i := 0; i < len(r.paths) && len(id) == idLen; i++ { // a deletion has no value
		if resp, err := r.respond(ctx, query{File: i, IDs: [][]byte{id}}); err == nil && len(resp.Items) == 1 && resp.Items[0].Good {
			return resp.Items[0].Value
		}
	}
	return nil
}

// Serve responds to members that merge their files.
func (r *Reader) Serve(m repair.Mesh) {
	m.Handle(kindMerge, func(ctx context.Context, _ uint64, request []byte) ([]byte, error) {
		var q query
		if err := json.Unmarshal(request, &q); err != nil {
			return nil, err
		}
		if r.Withhold != nil && r.Withhold() {
			return json.Marshal(response{})
		}
		resp, err := r.respond(ctx, q)
		if err != nil {
			return nil, err
		}
		return json.Marshal(resp)
	})
}

func (r *Reader) respond(ctx context.Context, q query) (resp response, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if q.File < 0 || q.File >= len(r.paths) {
		return resp, nil
	}
	f, err := r.file(ctx, q.File)
	if err != nil {
		return resp, err
	}

	size := 0
	f.runQuery(nil, q, func(it item) bool {
		resp.Items = append(resp.Items, it)
		size += len(it.Key) + len(it.Value) + itemOverhead
		resp.More = size >= r.limit
		return !resp.More
	})

	if r.idle == nil {
		r.idle = time.AfterFunc(idleTimeout, func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.release()
		})
	}
	r.idle.Reset(idleTimeout)
	return resp, nil
}

// file returns an open file. It reads the file again if it has changed.
func (r *Reader) file(ctx context.Context, i int) (*file, error) {
	if r.files == nil {
		return nil, errors.New("this member is stopping")
	}

	if f := r.files[i]; f != nil {
		info, err := os.Stat(r.paths[i])
		sameFile := err == nil && os.SameFile(info, f.info)
		if sameFile && (info.ModTime().Equal(f.info.ModTime()) || time.Now().Before(r.rescan[i])) {
			return f, nil
		}
		f.close()
		delete(r.files, i)
	}

	begun := time.Now()
	f, err := open(ctx, r.paths[i])
	if err == nil {
		r.files[i] = f
		r.rescan[i] = time.Now().Add(rescanFactor * time.Since(begun))
	}
	return f, err
}

// A source calls fn with the response to a query. One that fails has fewer items.
type source func(ctx context.Context, q query, fn func(item))

func (f *file) source(v *version) source {
	return func(ctx context.Context, q query, fn func(item)) {
		f.runQuery(v, q, func(it item) bool { fn(it); return ctx.Err() == nil })
	}
}

// remote returns a file of a peer. After an error, which it notes in failed, the peer is not asked again.
func remote(m repair.Mesh, peer uint64, file int, failed map[uint64]error) source {
	return func(ctx context.Context, q query, fn func(item)) {
		for q.File = file; failed[peer] == nil; {
			resp, err := call(ctx, m, peer, q)
			if err != nil {
				failed[peer] = fmt.Errorf("member %x did not respond: %w", peer, err)
				return
			}
			for _, it := range resp.Items {
				fn(it)
				q.After = it.Key
			}
			if !resp.More || len(resp.Items) == 0 {
				return
			}
		}
	}
}

func call(ctx context.Context, m repair.Mesh, peer uint64, q query) (resp response, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	payload, err := json.Marshal(q)
	if err == nil {
		payload, err = m.Call(ctx, peer, kindMerge, payload)
	}
	if err == nil {
		err = json.Unmarshal(payload, &resp)
	}
	return resp, err
}
