package pki

import (
	"context"
	"errors"
	"testing"
	"time"
)

// A cluster that implements only the interface Cluster gets certificates. The methods that later
// versions added return errors.ErrUnsupported.
func TestRenewer_plainCluster(t *testing.T) {
	w := newTestEnv(t)
	r := w.start(1, t.TempDir())
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- r.Run(ctx, struct{ Cluster }{w.member(1)}) }()
	select {
	case <-r.Certified():
	case <-time.After(time.Minute):
		t.Error("the member is not certified after a minute")
	}
	if err := (*r.cluster.Load()).ProposeTrust(ctx, nil); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("ProposeTrust returned %v, want ErrUnsupported", err)
	}
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("Run: %v", err)
	}
}
