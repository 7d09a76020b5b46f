package fsm

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/storage/boltfile"
)

// mappedFileBytes is how many bytes of files are mapped into this process and in
// memory.
func mappedFileBytes(t *testing.T) int {
	t.Helper()
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(status)) {
		var kib int
		if n, _ := fmt.Sscanf(line, "RssFile: %d kB", &kib); n == 1 {
			return kib << 10
		}
	}
	t.Fatal("/proc/self/status has no RssFile")
	return 0
}

// Loading looks at every page of the file; none stays mapped.
func TestOpen_unmapsPages(t *testing.T) {
	const keys, value = 1500, 20 << 10 // 30 MiB
	o := Options{Path: filepath.Join(t.TempDir(), "db"), Quota: 1 << 30, Log: zerolog.Nop()}
	m, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}

	m.Configure(1, 1, members(1))
	for i := range keys {
		data, err := AppendRequest(AppendHeader(nil, 2, uint64(i)), KindPut, Origin{}, &pb.PutRequest{Key: fmt.Append(nil, i), Value: make([]byte, value)})
		if err != nil {
			t.Fatal(err)
		}
		m.Command(uint64(i+2), 2, 0, data)
	}
	m.Publish()
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}

	before := mappedFileBytes(t)
	if m, err = Open(o); err != nil {
		t.Fatal(err)
	}
	grown := mappedFileBytes(t) - before
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}

	if grown > 4<<20 {
		t.Errorf("%d MiB of the file stay mapped", grown>>20)
	}
}

// Pages that were read do not stay mapped: a scan unmaps them as it goes, and commits unmap the others.
func TestMachine_unmapsPages(t *testing.T) {
	const value = 64 << 10
	m, err := Open(Options{Path: filepath.Join(t.TempDir(), "db"), Quota: 1 << 30, Log: zerolog.Nop()})
	if err != nil {
		t.Fatal(err)
	}
	defer closeMachine(t, m)
	m.Configure(1, 1, members(1))

	index := uint64(1)
	write := func(bytes int) {
		for range bytes / value {
			index++
			m.Command(index, 2, 0, entryOf(t, 2, index, KindPut, &pb.PutRequest{Key: fmt.Append(nil, index), Value: make([]byte, value)}))
		}
		m.Publish()
		commit(t, m)
	}

	write(boltfile.UnmapInterval + 1<<20)
	before := mappedFileBytes(t)
	if _, err := m.Hash(); err != nil {
		t.Fatal(err)
	}
	if grown := mappedFileBytes(t) - before; grown > boltfile.UnmapInterval/2 {
		t.Errorf("%d MiB stay mapped after a scan", grown>>20)
	}

	if _, err := m.View().KV.Range(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}); err != nil {
		t.Fatal(err)
	}
	write(unmapEvery)
	if grown := mappedFileBytes(t) - before; grown > boltfile.UnmapInterval/2 {
		t.Errorf("%d MiB stay mapped after a list and more commits", grown>>20)
	}
}
