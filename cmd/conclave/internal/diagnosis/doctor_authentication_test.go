package diagnosis

import (
	"testing"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestCheckAuthentication_warnsOnlyWithBuiltInCA(t *testing.T) {
	member := func(index uint64, builtIn, disabled bool) doctor.Member {
		cas := &conclavepb.CAReport{BuiltIn: builtIn}
		return doctor.Member{Raft: &conclavepb.RaftReport{Ready: true, AppliedIndex: index, Cas: cas, AuthDisabled: &disabled}}
	}

	for name, test := range map[string]struct {
		reports        []doctor.Member
		applies, warns bool
	}{
		"no response":    {reports: []doctor.Member{{Err: "connection refused"}}},
		"no built-in CA": {reports: []doctor.Member{member(1, false, true)}},
		"enabled":        {reports: []doctor.Member{member(2, true, false), member(1, true, true)}, applies: true},
		"disabled":       {reports: []doctor.Member{member(1, true, false), member(2, true, true)}, applies: true, warns: true},
	} {
		r, applies := checkAuthentication(test.reports)
		warns := applies && len(r.Conditions) > 0
		if applies != test.applies || warns != test.warns || r.State != doctor.OK {
			t.Errorf("%s: got %+v, which applies: %t", name, r, applies)
		}
		if test.warns {
			testhealth.Provoked(t, "ca-without-authentication", r.Conditions...)
		}
	}
}
