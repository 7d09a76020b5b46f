package etcdwal

import (
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"
)

func TestHasV2Keys(t *testing.T) {
	request := func(method, path string, more ...any) []byte {
		return fields(append([]any{1, []byte(method), []byte(path)}, more...)...)
	}
	put := request("PUT", "/1/d/k")
	deleteTree := request("DELETE", "/1/d", nil, nil, nil, nil, nil, nil, nil, nil, 1)
	const withKey, withDirectory = `{"d":{"Children":{"k":{"Children":null}}}}`, `{"d":{"Children":{}}}`

	for name, c := range map[string]struct {
		snapshot string // at index 1
		log      [][]byte
		want     bool
	}{
		"membership":            {log: [][]byte{request("PUT", "/0/version")}},
		"read":                  {log: [][]byte{request("QGET", "/1/k")}},
		"directory":             {log: [][]byte{request("PUT", "/1/d", nil, 1)}},
		"put":                   {log: [][]byte{put}, want: true},
		"wrapped put":           {log: [][]byte{fields(1, put)}, want: true},
		"queue":                 {log: [][]byte{request("POST", "/1")}, want: true},
		"deleted":               {log: [][]byte{put, request("DELETE", "/1/d/k")}},
		"deleted if it matches": {log: [][]byte{put, request("DELETE", "/1/d/k", nil, nil, []byte("v"))}, want: true},
		"not recursive":         {log: [][]byte{put, request("DELETE", "/1/d")}, want: true},
		"in the snapshot":       {snapshot: withKey, want: true},
		"before the snapshot":   {snapshot: withDirectory, log: [][]byte{put}},
		"deleted afterwards":    {snapshot: withKey, log: [][]byte{put, deleteTree}},
	} {
		w := &writer{}
		w.begin()
		for i, data := range c.log {
			w.record(kindEntry, fields(entryNormal, 1, i+1, data))
		}
		dir := writeLogDir(t, append(w.out, "a record that etcd is still writing"...))

		if c.snapshot != "" {
			snapshot := fields([]byte(`{"Root":{"Children":{"1":{"Children":`+c.snapshot+`}}}}`), fields(nil, 1))
			file := fields(int(crc32.Checksum(snapshot, castagnoli)), snapshot)
			if err := os.WriteFile(filepath.Join(dir, "1.snap"), file, 0o600); err != nil {
				t.Fatal(err)
			}
		}

		if got := HasV2Keys(dir, dir); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
