package ledger

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// callers have names that begin alike, to find groups of the index that overlap.
var callers = []string{"", "a", "a\x00", "a\"", "ab", ByOffline}

// tick is so coarse that certificates often expire exactly at the time of a command.
const tick = grace / 8

// script makes random changes, at times that also go backward.
type script struct {
	*rand.Rand
	now int64
}

func newScript(seed uint64) *script { return &script{rand.New(rand.NewPCG(seed, 1)), 4 * tick} }

func (s *script) user() string   { return fmt.Sprint("user-", s.IntN(30)) }
func (s *script) serial() []byte { return fmt.Append(nil, s.IntN(300)) }

func (s *script) record(v *View) *pb.Issued {
	return &pb.Issued{
		Serial: s.serial(), Subject: s.user(), By: callers[s.IntN(len(callers))], Profile: []string{"client", "client", "server"}[s.IntN(3)],
		NotAfter: s.now + s.Int64N(12)*tick, Generation: uint64(1 + s.IntN(len(v.Generations()))), Member: s.Uint64N(10) / 9,
		Sha256: make([]byte, s.IntN(2)*sha256.Size), Origin: &pb.Origin{Parent: s.serial(), Offline: s.IntN(10) == 0},
	}
}

func (s *script) request(v *View) *pb.RecordIssued {
	r := &pb.RecordIssued{Issued: []*pb.Issued{s.record(v)}, Most: s.Uint32N(20)}
	for range s.IntN(3) {
		r.Within = append(r.Within, &pb.Quota{Profile: "client", Names: []string{"*", "user-1*"}[s.IntN(2)], Max: s.Uint32N(12)})
	}
	return r
}

func (s *script) command(v *View) ([]byte, error) {
	switch n := s.IntN(200); {
	case n == 0:
		number := uint64(len(v.Generations()))
		return Change(&pb.ChangeTrust{Vault: vaultOf(number), Generation: nextGeneration(number + 1), Distrust: true, Admission: &pb.Admission{Since: s.now}}, s.now)
	case n < 4:
		return Revoke(&pb.Revoke{User: s.user()}, s.now)
	case n < 20:
		return Revoke(&pb.Revoke{Certificate: &pb.Revoked{Serial: s.serial(), NotAfter: s.now}}, s.now)
	case n < 30:
		return See([]*pb.Sighting{{Serial: s.serial(), At: s.now}})
	case n < 40:
		m := member(7, string(s.serial()))
		m.HostKey = s.user()
		return Certify(m, []*pb.Issued{s.record(v)}, s.now)
	case n < 70:
		i := s.record(v)
		i.Login = &pb.Login{Rule: "web", Caller: []byte(i.GetBy())}
		i.Sha256 = make([]byte, sha256.Size)
		return RecordLogin(i, v.LoginRule("web"), s.now)
	}

	r := s.request(v)
	return RecordWithin(r.GetIssued(), r.GetWithin(), r.GetMost(), s.now)
}

// step makes one change, and describes its result.
func (s *script) step(f *fixture) string {
	if s.IntN(10) == 0 {
		s.now = max(tick, s.now+(s.Int64N(4)-1)*tick)
	}
	if s.IntN(100) == 0 {
		return fmt.Sprint(f.l.DeleteUser(s.user()))
	}
	cmd, err := s.command(f.l.Current())
	if err != nil {
		f.t.Fatal(err)
	}
	changed, err := f.l.Apply(cmd)
	if err != nil && !errors.Is(err, ErrRejected) {
		f.t.Fatal(err)
	}
	return fmt.Sprint(changed, err)
}
