package ledger

import (
	"testing"

	"github.com/conclave-kv/conclave/internal/base/feature"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestRules_zeroValueIsCurrent(t *testing.T) {
	if got := rulesAt(feature.NewestLevel); got != (rules{}) {
		t.Errorf("the newest level has the rules %+v", got)
	}
}

// The levels are literals, because old logs depend on them.
func TestRules_changeAtTheirLevel(t *testing.T) {
	const uri = "conclave://td/user/alice"
	for name, c := range map[string]struct {
		level   uint32
		applies func(f *fixture) bool
	}{
		"revoking a member starts a generation": {5, func(f *fixture) bool {
			f.apply(Revoke(&pb.Revoke{Member: 7}, 1000))
			return f.commit().RevocationGeneration() == 1
		}},
		"revoking a user again starts a generation": {5, func(f *fixture) bool {
			f.apply(Revoke(&pb.Revoke{User: "alice"}, 1000))
			f.apply(Revoke(&pb.Revoke{User: "alice"}, 1000))
			return f.commit().RevocationGeneration() == 2
		}},
		"a few expired revocations are kept": {5, func(f *fixture) bool {
			f.apply(Revoke(&pb.Revoke{Certificate: &pb.Revoked{Serial: []byte("a"), NotAfter: 2000}}, 1000))
			f.apply(Record(nil, 2001+grace))
			return len(f.commit().Revoked()) == 1
		}},
		"a URI names a user": {7, func(f *fixture) bool {
			f.apply(Record([]*pb.Issued{certOf("alice", "a1")}, 1000))
			f.apply(Revoke(&pb.Revoke{User: uri}, 1000))
			return f.commit().Status([]byte("a1"), "alice") == Revoked
		}},
	} {
		for level, want := range map[uint32]bool{c.level - 1: false, c.level: true} {
			f := openAtLevel(t, level)
			if got := c.applies(f); got != want {
				t.Errorf("%s at level %d: got %v, want %v", name, level, got, want)
			}
		}
	}
}
