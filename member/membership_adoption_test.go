package member

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestMembership_refusedDuringAdoption(t *testing.T) {
	parallelUnlessShort(t)
	all := startAll(t, newFixturesWith(t, 2, steadyElection), func(c *Config) {
		c.StrictReconfig = false
		c.BeginChange = func(adds bool) (func(), bool) { return func() {}, !adds }
	})
	for _, f := range all {
		for _, learner := range []bool{false, true} {
			_, err := f.MemberAdd(testContext(t), &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.1:1"}, IsLearner: learner})
			if !errors.Is(err, ErrAdopting) {
				t.Errorf("member %d, learner %t: %v", f.ID(), learner, err)
			}
		}
	}
	self, _ := all[0].View().Members.Get(all[0].ID())
	if _, err := all[0].MemberUpdate(testContext(t), &pb.MemberUpdateRequest{ID: self.ID, PeerURLs: self.PeerURLs}); err != nil {
		t.Errorf("a change that adds no member: %v", err)
	}
}
