package daemon

import (
	"context"
	"errors"
	"testing"

	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/datadir"
)

// A new initial member that stops because a peer has a newer state discards its identity, so that it
// can start again with the same directory. It keeps the identity if it stops for another reason, or
// if an earlier start saved it.
func TestDaemon_yieldsWithEmptyDirectory(t *testing.T) {
	for name, c := range map[string]struct {
		cause error
		fresh bool
		gone  bool
	}{
		"a peer has a newer state":  {cause: errOlderState, fresh: true, gone: true},
		"saved by an earlier start": {cause: errOlderState},
		"another cause":             {cause: errors.New("x"), fresh: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir, err := datadir.Open(t.TempDir(), "")
			if err != nil {
				t.Fatal(err)
			}
			defer dir.Close()
			if err := dir.Save(datadir.Identity{Format: datadir.Format}); err != nil {
				t.Fatal(err)
			}

			ctx, cancel := context.WithCancelCause(t.Context())
			cancel(c.cause)
			d := &peerGate{attempt: &attempt{host: &host.Host{Dir: dir, Fresh: c.fresh}}}
			d.discardIfOlder(ctx)

			if _, found, err := dir.Load(); found == c.gone || err != nil {
				t.Errorf("identity found: %t, error %v", found, err)
			}
		})
	}
}
