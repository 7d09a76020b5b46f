package doctor

import (
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestClients_oneWarningForEachCause(t *testing.T) {
	reporting := func(name string, codes ...string) Member {
		r := &conclavepb.RaftReport{MemberId: name, Name: name}
		for _, code := range codes {
			r.ClientTrouble = append(r.ClientTrouble, &conclavepb.ClientTrouble{Code: code, Count: 2, LastSeconds: 61.5})
		}
		return Member{Raft: r}
	}
	m1 := reporting("m1", "connections-refused", "memory-refused", "streams-refused", "logins-throttled")
	m2 := reporting("m2", "connections-refused", "stalled-clients-reset", "handshakes-closed", "of-a-newer-version")
	m3 := reporting("m3", "lockout-expired", "lockout-revoked", "lockout-retired-ca", "lockout-untrusted",
		"lockout-no-certificate", "lockout-server-certificate")

	f := clients([]Member{m2, m1, m1, m3, {Err: "unreachable"}})

	testhealth.Provoked(t, "connections-refused", f.Conditions...)
	testhealth.Provoked(t, "handshakes-closed", f.Conditions...)
	testhealth.Provoked(t, "lockout-expired", f.Conditions...)
	testhealth.Provoked(t, "lockout-revoked", f.Conditions...)
	testhealth.Provoked(t, "lockout-retired-ca", f.Conditions...)
	testhealth.Provoked(t, "lockout-untrusted", f.Conditions...)
	testhealth.Provoked(t, "lockout-no-certificate", f.Conditions...)
	testhealth.Provoked(t, "lockout-server-certificate", f.Conditions...)
	testhealth.Provoked(t, "logins-throttled", f.Conditions...)
	testhealth.Provoked(t, "memory-refused", f.Conditions...)
	testhealth.Provoked(t, "other-client-trouble", f.Conditions...)
	testhealth.Provoked(t, "stalled-clients-reset", f.Conditions...)
	testhealth.Provoked(t, "streams-refused", f.Conditions...)
	for _, c := range f.Conditions {
		if c.Severity != health.Warning {
			t.Errorf("%s has the severity %s", c.Code, c.Severity)
		}
	}

	first := f.Conditions[0].Message
	if !strings.HasPrefix(first, "m1, m2 ") || !strings.Contains(first, "4 times in the last 10 minutes, most recently 1m1s ago") {
		t.Errorf("the sum of two members is %q", first)
	}
}

// A stale DNS record leads the clients of one cluster to another. With its CA file they would write to it.
func TestClients_rejectedServerCertificateSuspectsDNSFirst(t *testing.T) {
	trouble := []*conclavepb.ClientTrouble{{Code: "lockout-server-certificate", Count: 1}}
	f := clients([]Member{{Raft: &conclavepb.RaftReport{Name: "m1", ClientTrouble: trouble}}})

	remedies := f.Conditions[0].Remedies
	if !strings.Contains(remedies[0].Text, "DNS") {
		t.Errorf("the first remedy is %q", remedies[0].Text)
	}
	for _, r := range remedies {
		if strings.Contains(r.Text, "CA file") && !strings.HasPrefix(r.Text, "only if ") {
			t.Errorf("the remedy %q has no condition", r.Text)
		}
	}
}
