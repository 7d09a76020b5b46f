package mirror

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/durable"
)

// keyRecord is the mirror's record of a key at the destination.
type keyRecord struct {
	pass int    // the last copy that saw the key
	hash uint64 // of the key as the source had it; 0 until its write is acknowledged
}

// hashOfKey covers a key, its value and its modification revision. State files depend on it.
func hashOfKey(kv *mvccpb.KeyValue) uint64 {
	h := fnv.New64a()
	h.Write(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(kv.ModRevision)), uint64(len(kv.Key))))
	h.Write(kv.Key)
	h.Write(kv.Value)
	return h.Sum64()
}

// markPending records a key that may be at the destination, so that a later copy deletes it if the source
// no longer has it.
func (m *mirror) markPending(key []byte) {
	if _, known := m.known[string(key)]; !known {
		m.known[string(key)] = keyRecord{}
	}
}

func (m *mirror) remember(kv *mvccpb.KeyValue) {
	record := keyRecord{pass: m.pass, hash: hashOfKey(kv)}
	m.digest += record.hash - m.known[string(kv.Key)].hash
	m.known[string(kv.Key)] = record
}

func (m *mirror) forget(key string) {
	m.digest -= m.known[key].hash
	delete(m.known, key)
}

// state is the content of --state-file: the source as of one revision that was mirrored.
type state struct {
	Source   client.Identity `json:"source"`
	Prefix   []byte          `json:"prefix"`
	Revision int64           `json:"revision,string"`
	Digest   uint64          `json:"digest,string"` // sum of hashOfKey of the keys at Revision
}

// loadState reads the state file, if there is one, and verifies that it can be written.
func (m *mirror) loadState(file string) error {
	m.stateFile = file
	if file == "" {
		if m.prune {
			fmt.Fprintln(m.stderr, "Warning: without --state-file, --prune cannot detect whether the source was restored or replaced since the last run")
		}
		return nil
	}

	st := state{Prefix: []byte(m.prefix)}
	raw, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("--state-file: %w", err)
	}
	if err == nil {
		st = state{}
		if json.Unmarshal(raw, &st) != nil || st.Prefix == nil {
			return fmt.Errorf("--state-file %s is not a state file of make-mirror: specify another path", file)
		}
	}

	if string(st.Prefix) != m.prefix {
		return fmt.Errorf("--state-file %s belongs to a mirror of the prefix %q: specify another path", file, st.Prefix)
	}
	if st.Revision > 0 {
		m.previous = &st
	}
	return m.writeState(st)
}

// saveState records the mirror's progress. During a copy, the previous record stays valid.
func (m *mirror) saveState() error {
	if m.stateFile == "" || !m.copied {
		return nil
	}
	m.savedAt = time.Now()
	return m.writeState(state{Source: m.id, Prefix: []byte(m.prefix), Revision: m.next - 1, Digest: m.digest})
}

func (m *mirror) writeState(st state) error {
	raw, err := json.Marshal(st)
	if err == nil {
		err = durable.WriteFile(m.stateFile, append(raw, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("--state-file %s: %w", m.stateFile, err)
	}
	return nil
}
