package etcdwal

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// v2Root is the directory of the v2 store that has the keys of clients.
const v2Root = "1"

// The fields of a request of the v2 API.
const (
	v2Method    = 2
	v2Path      = 3
	v2Value     = 4
	v2IsDir     = 5
	v2PrevValue = 6
	v2PrevIndex = 7
	v2Recursive = 12
)

var v2Methods = []string{"PUT", "POST", "GET", "QGET", "DELETE", "SYNC"}

// isV2 reports whether m is a request of the v2 API that is not wrapped in an InternalRaftRequest.
// Members of etcd 3.4 publish their names this way.
func (m message) isV2() bool {
	return slices.Contains(v2Methods, string(m.bytes(v2Method)))
}

// HasV2Keys reports whether clients have left keys in the v2 store, by the newest snapshot file and the log
// after it. A key that has expired since, or that was deleted under a condition, still counts. etcd may be
// running: HasV2Keys uses what is readable, and leaves it to Read and Members to report damage.
func HasV2Keys(logDir, snapshotDir string) bool {
	paths := Files(logDir)
	if len(paths) == 0 {
		return false
	}
	keys := v2Keys{}
	after := keys.readSnapshot(snapshotDir)
	chain := checksum{}
	for _, path := range paths {
		if keys.readLog(path, &chain, after) != nil {
			break
		}
	}
	return len(keys) > 0
}

// v2Keys is a set of paths in the v2 store.
type v2Keys map[string]bool

// readSnapshot adds the keys of the newest intact snapshot file, and returns its index.
func (k v2Keys) readSnapshot(dir string) (index uint64) {
	entries, _ := os.ReadDir(dir) // without a snapshot, the whole log counts
	for _, e := range slices.Backward(entries) {
		if !strings.HasSuffix(e.Name(), ".snap") {
			continue
		}
		raw, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			continue
		}
		if root, metadata, err := parseStore(raw); err == nil {
			k.addChildren("/"+v2Root, root.Children[v2Root])
			return metadata.number(snapshotIndex)
		}
	}
	return 0
}

func (k v2Keys) addChildren(path string, dir node) {
	for name, child := range dir.Children {
		if child.Children == nil { // an empty directory has an empty map
			k[path+"/"+name] = true
		}
		k.addChildren(path+"/"+name, child)
	}
}

func (k v2Keys) readLog(path string, chain *checksum, after uint64) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}

	for r := newRecordReader(f, info.Size(), chain); ; {
		if more, err := r.read(); !more {
			return err
		}
		entry, _ := parse(r.data) // an invalid message has no fields
		if r.kind == kindEntry && entry.number(entryType) == entryNormal && entry.number(entryIndex) > after {
			k.apply(entry.bytes(entryData))
		}
	}
}

func (k v2Keys) apply(data []byte) {
	request, _ := parse(data) // an invalid message has no fields
	if !request.isV2() {
		request, _ = parse(request.bytes(v2Wrapper))
	}
	path := string(request.bytes(v2Path))
	if !strings.HasPrefix(path+"/", "/"+v2Root+"/") {
		return
	}

	conditional := len(request.bytes(v2PrevValue)) > 0 || request.number(v2PrevIndex) != 0
	switch method := string(request.bytes(v2Method)); {
	case method == "PUT" && request.number(v2IsDir) == 0:
		k[path] = true
	case method == "POST": // etcd chooses the name in that directory
		k[path+"/"] = true
	case method == "DELETE" && !conditional:
		delete(k, path)
		if request.number(v2Recursive) != 0 {
			maps.DeleteFunc(k, func(key string, _ bool) bool { return strings.HasPrefix(key, path+"/") })
		}
	}
}
