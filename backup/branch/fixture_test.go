package branch

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"time"
)

// at returns a time of the fixtures.
func at(second int) time.Time { return time.Unix(1_700_000_000+int64(second), 0).UTC() }

// memStore is a store.
type memStore struct {
	objects map[string][]byte
	hidden  []string // listings omit the names that contain one
	locked  bool
	down    bool
}

func newStore(name string) (*memStore, Store) {
	m := &memStore{objects: map[string][]byte{}}
	return m, Store{Store: m, Name: name}
}

func (m *memStore) ListFrom(_ context.Context, prefix, after string, each func(string, int64) bool) error {
	if m.down {
		return io.ErrClosedPipe
	}
	for _, name := range slices.Sorted(maps.Keys(m.objects)) {
		if strings.HasPrefix(name, prefix) && name > after && !slices.ContainsFunc(m.hidden, func(h string) bool { return strings.Contains(name, h) }) && !each(name, 1) {
			break
		}
	}
	return nil
}

func (m *memStore) PutObject(_ context.Context, name string, from io.ReadSeeker, _ int64) (err error) {
	if _, exists := m.objects[name]; exists && m.locked {
		return fs.ErrPermission
	}
	m.objects[name], err = io.ReadAll(from)
	return err
}

func (m *memStore) OpenObject(_ context.Context, name string) (io.ReadCloser, error) {
	data, ok := m.objects[name]
	if !ok {
		return nil, fs.ErrNotExist
	}
	return io.NopCloser(bytes.NewReader(data)), nil
}

func (m *memStore) DeleteObject(_ context.Context, name string) error {
	delete(m.objects, name)
	return nil
}

// remove deletes the objects whose names contain a text.
func (m *memStore) remove(text string) {
	maps.DeleteFunc(m.objects, func(name string, _ []byte) bool { return strings.Contains(name, text) })
}
