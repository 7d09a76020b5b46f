package snapshot

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/conclave-kv/conclave/backup"
)

// flakyStore interrupts its first download, refuses the second, and then returns an object that is not a snapshot.
type flakyStore struct {
	backup.Store
	opened int
}

func (s *flakyStore) Open(context.Context, backup.Name) (io.ReadCloser, error) {
	var body io.Reader = strings.NewReader(strings.Repeat("x", 10_000))
	switch s.opened++; s.opened {
	case 1:
		body = io.MultiReader(body, iotest.ErrReader(net.ErrClosed))
	case 2:
		return nil, net.ErrClosed
	}
	return io.NopCloser(body), nil
}

// Only a complete download decides whether a backup is corrupt.
func TestReadBackup_interrupted(t *testing.T) {
	store := &flakyStore{}
	if _, _, err := readBackup(t.Context(), nil, store, backup.Name{}); !errors.Is(err, errCorrupt) || store.opened != 3 {
		t.Errorf("after %d downloads: %v", store.opened, err)
	}
}
