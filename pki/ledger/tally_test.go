package ledger

import (
	"fmt"
	"math/rand/v2"
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// A member that has just started has no tally, and must reach the same state as the others.
func TestRecordLogin_sameWithoutTally(t *testing.T) {
	rules := []*pb.LoginRule{ruleOf("small", 3), ruleOf("large", 100)}
	with := openWithRules(t, rules...)
	without := openWithRules(t, rules...)
	random := rand.New(rand.NewPCG(1, 2))
	now := int64(1000)
	quick := 0

	for n := range 1000 {
		rule := rules[min(random.IntN(5), 1)]
		serial := fmt.Sprint(random.IntN(8), "/", n)
		switch now += random.Int64N(300) - 100; random.IntN(100) { // the clocks of members differ
		case 0:
			now += 2 * grace
		case 1:
			for _, f := range []*fixture{with, without} {
				f.l.revokeLogins(rule.GetName(), now)
			}
		}

		if all := with.l.Current().droppable(rule.GetName(), now); all.newest > 0 && all.valid == nil && all.expired == nil {
			quick++
		}

		without.l.openDraft().tally = nil
		errWith := with.tryLogin(rule, serial, now)
		errWithout := without.tryLogin(rule, serial, now)
		if (errWith == nil) != (errWithout == nil) || with.l.Current().Digest() != without.l.Current().Digest() {
			t.Fatalf("login %d gives different states, and the errors %v and %v", n, errWith, errWithout)
		}
	}

	if quick < 300 {
		t.Errorf("only %d logins did not read the inventory", quick)
	}
}
