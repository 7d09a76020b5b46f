package etcdwal

import (
	"fmt"
	"os"
)

// Owner returns the member and the cluster of the log in dir. It reads only the beginning of the newest file,
// which never changes, so etcd may be running.
func Owner(dir string) (member, cluster uint64, err error) {
	paths := Files(dir)
	if len(paths) == 0 {
		return 0, 0, fmt.Errorf("%s contains no etcd WAL", dir)
	}

	f, err := os.Open(paths[len(paths)-1])
	if err != nil {
		return 0, 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, 0, err
	}

	r := newRecordReader(f, info.Size(), &checksum{})
	for r.kind != kindMetadata {
		if more, err := r.read(); err != nil || !more {
			return 0, 0, fmt.Errorf("%w: %s contains no member ID", ErrDamaged, f.Name())
		}
	}
	m, err := parse(r.data)
	return m.number(metadataMemberID), m.number(metadataClusterID), err
}
