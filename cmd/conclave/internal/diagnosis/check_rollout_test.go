package diagnosis

import (
	"strings"
	"testing"
)

func TestCheckRollout_decisions(t *testing.T) {
	for _, c := range []struct {
		pods                 string // by ordinal: + ready, - not ready, ? no response
		members              int
		allowMore, noRestart bool
		want                 string
	}{
		{pods: "+++", members: 3},
		{pods: "+", members: 1},
		{pods: "++?", members: 3}, // the rollback of an upgrade that broke the last pod
		{pods: "---", members: 3}, // nothing is left to lose
		{pods: "?++++", members: 5},
		{pods: "+++??", members: 3},
		{pods: "?++", members: 3, want: "restarting c would lose the quorum, because a is not ready"},
		{pods: "+-+", members: 3, want: "because b is not ready"},
		{pods: "-+-++", members: 5, want: "because a, c is not ready"},
		{pods: "?++", members: 3, noRestart: true},
		{pods: "+", members: 3, want: "has 3 members, and only 1 pods would stay"},
		{pods: "+", members: 3, allowMore: true},
		{pods: "?++", members: 5, allowMore: true, want: "would lose the quorum"},
		{pods: "???", members: 3, want: "could not be checked"},
	} {
		var all []rolloutMember
		for i, state := range c.pods {
			m := rolloutMember{url: string(rune('a' + i)), ready: state == '+'}
			if state != '?' {
				m.members = c.members
			}
			all = append(all, m)
		}

		err := checkRollout(all, c.allowMore, !c.noRestart)
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
