package etcdwal

import (
	"hash/crc32"
	"testing"
)

// After "member update", etcd 3.4 omits isLearner from a learner's attributes, but Raft still gives it no vote.
func TestParseSnapshot_updatedLearner(t *testing.T) {
	const member = `{"Children":{"raftAttributes":{"Value":"{}"}}}`
	store := []byte(`{"Root":{"Children":{"0":{"Children":{"members":{"Children":{"a":` + member + `,"b":` + member + `}}}}}}}`)
	snapshot := fields(store, fields(fields(0xa, 0xb), 30)) // a is a voter, and b a learner
	members, index, err := parseSnapshot(fields(int(crc32.Checksum(snapshot, castagnoli)), snapshot))
	if err != nil || index != 30 || string(members[0xa]) != `{}` || string(members[0xb]) != `{"isLearner":true}` {
		t.Errorf("got %s and %s at %d, %v", members[0xa], members[0xb], index, err)
	}
}
