package restore

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/backup/branch"
	"github.com/conclave-kv/conclave/backup/segment"
)

// outage is a store that becomes unavailable for a while when it is first asked for one object.
type outage struct {
	segment.Store
	kind, object string
	duration     time.Duration
	until        time.Time
}

func (o *outage) down() bool { return time.Now().Before(o.until) }

func (o *outage) ListFrom(ctx context.Context, prefix, after string, each func(string, int64) bool) error {
	switch {
	case !o.down():
		return o.Store.ListFrom(ctx, prefix, after, each)
	case o.kind == "empty mount point":
		return nil
	}
	return fs.ErrNotExist
}

func (o *outage) OpenObject(ctx context.Context, name string) (io.ReadCloser, error) {
	if name == o.object && o.until.IsZero() {
		o.until = time.Now().Add(o.duration)
	}
	body, err := o.Store.OpenObject(ctx, name)
	if err != nil || !o.down() {
		return body, err
	}
	defer body.Close()
	switch o.kind {
	case "refused":
		return nil, errors.New("connection refused")
	case "interrupted":
		return io.NopCloser(io.MultiReader(io.LimitReader(body, 50), iotest.ErrReader(errors.New("connection reset")))), nil
	}
	return nil, fs.ErrNotExist
}

// A restore survives a short outage. After a long one it fails, and does not fall back to an older state.
func TestBuild_unavailableStore(t *testing.T) {
	s, _ := threeSegments(t)
	newer := s.snapshot(45)
	s.put(50, "e")
	s.ship()

	for _, kind := range []string{"refused", "interrupted", "missing directory", "empty mount point"} {
		// The target needs segments[1]. Only the revocations need the others.
		for _, object := range []string{s.segments[1], newer, s.segments[len(s.segments)-1]} {
			for _, lasts := range []time.Duration{10 * time.Second, time.Hour} {
				synctest.Test(t, func(t *testing.T) {
					store := &outage{Store: storeAt(t, s.dir), kind: kind, object: filepath.Base(object), duration: lasts}
					plan, err := Choose(t.Context(), Request{Stores: []branch.Store{{Store: storeAt(t, s.dir)}}, KeyFile: s.key, Request: branch.Request{Time: at(35)}})
					must(t, err)

					plan.From.Store = store
					r, err := plan.Build(t.Context(), filepath.Join(t.TempDir(), "db"))

					// The outage must have been triggered, and only the long one may fail the restore.
					// In neither case may the restore skip an object or suggest an older state.
					suggestsOlderState := err != nil && strings.Contains(err.Error(), "restorable")
					if store.until.IsZero() || (err != nil) != (lasts == time.Hour) || suggestsOlderState || r.Unknown != "" || len(r.Skipped) > 0 {
						t.Errorf("%s at %s for %v: %v; unknown: %q; skipped: %v", kind, store.object, lasts, err, r.Unknown, r.Skipped)
					}
				})
			}
		}
	}
}
