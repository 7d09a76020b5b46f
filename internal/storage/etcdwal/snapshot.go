package etcdwal

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// A node is a directory or a key of etcd's v2 store.
type node struct {
	Value    string
	Children map[string]node
}

// Members returns the membership in the newest snapshot file of dir that is not beyond an entry, and
// the index of that snapshot. Each member is JSON, as in Change.Context. The index is 0 if there is no such file.
func Members(dir string, upTo uint64) (members map[uint64][]byte, index uint64, err error) {
	entries, err := os.ReadDir(dir)
	for _, e := range slices.Backward(entries) { // the names have the term and the index
		if !strings.HasSuffix(e.Name(), ".snap") {
			continue
		}
		path := filepath.Join(dir, e.Name())
		raw, err := os.ReadFile(path)
		if err != nil {
			return nil, 0, err
		}
		if members, index, err = parseSnapshot(raw); err != nil {
			return nil, 0, fmt.Errorf("%w: %s: %w", ErrDamaged, path, err)
		} else if index <= upTo {
			return members, index, nil
		}
	}
	return nil, 0, err
}

// parseStore returns the v2 store in a snapshot file, and Raft's metadata.
func parseStore(raw []byte) (root node, metadata message, err error) {
	file, err := parse(raw)
	if err != nil || len(file) == 0 || uint64(crc32.Checksum(file.bytes(snapshotFileData), castagnoli)) != file.number(snapshotFileCRC) {
		return node{}, nil, errors.New("checksum mismatch")
	}

	snapshot, err := parse(file.bytes(snapshotFileData))
	if err != nil {
		return node{}, nil, err
	}

	metadata, err = parse(snapshot.bytes(snapshotMetadata))
	var store struct{ Root node }
	if err == nil && len(snapshot.bytes(snapshotData)) > 0 {
		err = json.Unmarshal(snapshot.bytes(snapshotData), &store)
	}
	return store.Root, metadata, err
}

func parseSnapshot(raw []byte) (members map[uint64][]byte, index uint64, err error) {
	root, metadata, err := parseStore(raw)
	if err != nil {
		return nil, 0, err
	}
	confState, err := parse(metadata.bytes(snapshotConfState))
	if err != nil {
		return nil, 0, err
	}

	members = map[uint64][]byte{}
	// etcd keeps each member's attributes under /0/members/<hex ID>.
	for name, dir := range root.Children["0"].Children["members"].Children {
		id, parseErr := strconv.ParseUint(name, 16, 64)
		fields := map[string]json.RawMessage{}
		for _, attributes := range dir.Children {
			parseErr = errors.Join(parseErr, json.Unmarshal([]byte(attributes.Value), &fields))
		}

		// Raft's configuration decides. In many versions of etcd, "member update" clears the attribute.
		if slices.ContainsFunc(confState, func(f field) bool { return f.number == learnersField && f.value == id }) {
			fields["isLearner"] = json.RawMessage("true")
		}
		if members[id], err = json.Marshal(fields); parseErr != nil || err != nil {
			return nil, 0, fmt.Errorf("member %s: %w", name, errors.Join(parseErr, err))
		}
	}
	return members, metadata.number(snapshotIndex), err
}
