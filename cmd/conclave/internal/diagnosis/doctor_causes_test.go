package diagnosis

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
)

func failedWith(check string, c health.Condition) doctor.Result {
	r := doctor.Result{Check: check}
	r.Add(c)
	return r
}

func TestExplainDenial_keepsOtherFailures(t *testing.T) {
	s := doctorScreen{results: []doctor.Result{
		failedWith("certificate-files", health.CertificateFileInvalid.Text("s: not readable by this user; chmod 640")),
		failedWith("host-names", health.NameUnresolved.Text("m2 does not resolve")),
		{Check: "members", State: doctor.Unknown, Note: "no certificate"},
	}}
	s.explainDenial(problem.New("", "cannot read s").With(problem.Do("use sudo")))

	screen := render(t, s)
	wantFirst(t, screen, "cannot read s", "use sudo")
	wantInOrder(t, screen, "m2 does not resolve", "unknown  certificate-files, members\n")
	if strings.Contains(screen, "chmod") {
		t.Errorf("advises opening the secret:\n%s", screen)
	}
}

func TestExplainNetwork(t *testing.T) {
	const firewall, listener = "may not reach this one", "only on localhost (--listen-peer-urls"
	for name, tt := range map[string]struct {
		waiting, listen string
		other           doctor.State
		waitsForMore    bool
		want            string
	}{
		"only outbound connections work": {"waiting", "http://:2380", doctor.Waits, false, firewall},
		"the other host is stopped":      {"waiting", "http://:2380", doctor.Closed, false, ""},
		"a standby":                      {"waiting", "http://:2380", doctor.Serves, true, ""},
		"it serves":                      {"", "http://:2380", doctor.Serves, false, ""},
		"it listens on localhost":        {"waiting", "http://127.0.0.1:2380", doctor.Waits, false, listener},
		"a proxy forwards to localhost":  {"", "http://127.0.0.1:2380", doctor.Serves, false, ""},
	} {
		s := doctorScreen{waiting: tt.waiting}
		s.explainNetwork(hostNetwork{
			listenPeer: []string{strings.Replace(tt.listen, "//:", "//0.0.0.0:", 1)}, listenClient: []string{"http://0.0.0.0:2379"}, waitsForMore: tt.waitsForMore,
			answers: []doctor.Answer{{URL: "http://192.0.2.1:2380", Own: true, State: doctor.Waits}, {URL: "http://192.0.2.2:2380", State: tt.other}},
		})

		if tt.want != "" {
			wantFirst(t, render(t, s), tt.want)
		} else if len(s.causes)+len(s.remarks) > 0 {
			t.Errorf("%s:\n%s", name, render(t, s))
		}
	}

	var s doctorScreen
	s.explainNetwork(hostNetwork{listenClient: []string{"http://localhost:2379"}})
	wantFirst(t, render(t, s), "only from this host", "--listen-client-urls")
}

func TestWithListenAdvice_onlyForOtherHosts(t *testing.T) {
	peer := func(address string) doctor.Result {
		return failedWith("members", health.PeerStopped.New(health.Args{"member": "m2", "url": "https://" + address}))
	}
	endpoint := func(address string) doctor.Result {
		return failedWith("endpoints", health.EndpointDown.New(health.Args{"endpoint": address, "error": "dial tcp " + address + ": connect: connection refused"}))
	}

	wantFirst(t, screenOf(t, peer("192.0.2.2:2380")), "--listen-peer-urls")
	wantFirst(t, screenOf(t, endpoint("192.0.2.2:2379")), "--listen-client-urls")
	link := health.LinkBroken.New(health.Args{"member": "m1", "peer": "m2", "url": "u", "hostname": "", "error": "dial u: connect: connection refused"})
	wantFirst(t, screenOf(t, failedWith("both-ways", link)), "--listen-peer-urls")
	if screen := screenOf(t, peer("127.0.0.1:2380"), endpoint("[::1]:2379")); strings.Contains(screen, "--listen") {
		t.Errorf("advice for this host:\n%s", screen)
	}
}

func TestPrintStatus_deadMemberFirst(t *testing.T) {
	dead := health.MemberUnreachable.New(health.Args{"member": "m3", "error": "timeout"})
	s := &conclavepb.ClusterStatus{
		Headline:      "Degraded",
		Reasons:       []*conclavepb.StatusReason{dead.Reason("")},
		ClientTrouble: []*conclavepb.ClientTrouble{{Condition: &conclavepb.Condition{Message: "rejected clients"}}},
	}

	var screen, pipe strings.Builder
	testkit.Must(t, printStatus(term.NewScreen(&screen, 80, false), nil, s, nil))
	testkit.Must(t, printStatus(&pipe, nil, s, nil))
	wantFirst(t, screen.String(), "m3 is unreachable", "rejected clients")
	wantInOrder(t, pipe.String(), "rejected clients", "m3 is unreachable")
}

func TestDescribeRenewal(t *testing.T) {
	record := &conclavepb.CertificateRecord{Issued: 100, NotAfter: 200}
	for name, tt := range map[string]struct {
		next *memberCertificate
		now  int64
		want string
	}{
		"on time":        {&memberCertificate{"T", record}, 165, "renews automatically"},
		"overdue":        {&memberCertificate{"T", record}, 175, "expiry; its renewal is overdue"},
		"from a file":    {&memberCertificate{"T", nil}, 110, "expiry"},
		"an earlier one": {&memberCertificate{"S", record}, 110, "expiry"},
		"not listed":     {nil, 110, "expiry"},
	} {
		d := &conclavepb.StatusDetail{Text: "expiry", Time: "T"}
		if describeRenewal(d, tt.next, time.Unix(tt.now, 0)); d.GetText() != tt.want {
			t.Errorf("%s: got %q", name, d.GetText())
		}
	}
}

func TestExplainNetwork_yieldsToMembership(t *testing.T) {
	for _, cause := range []health.Condition{health.MembershipMismatch.Text("left out of a restore"), health.HostRemoved.New(health.Args{"cluster": "1"})} {
		s := doctorScreen{waiting: "waiting", results: []doctor.Result{failedWith("membership", cause)}}
		s.explainNetwork(hostNetwork{
			listenPeer: []string{"http://0.0.0.0:2380"}, listenClient: []string{"http://0.0.0.0:2379"},
			answers: []doctor.Answer{{URL: "http://192.0.2.1:2380", Own: true, State: doctor.Waits}, {URL: "http://192.0.2.2:2380", State: doctor.Waits}},
		})
		if len(s.causes) > 0 {
			t.Errorf("%s:\n%s", cause.Code, render(t, s))
		}
	}
}

func TestExplainNeverStarted(t *testing.T) {
	for name, tt := range map[string]struct {
		screen doctorScreen
		known  doctor.Peers
		want   bool
	}{
		"a new host":      {want: true},
		"it is starting":  {screen: doctorScreen{waiting: "waiting"}},
		"it has stopped":  {screen: doctorScreen{stopped: true}},
		"it has run":      {known: doctor.Peers{Formed: true}},
		"its disk is new": {known: doctor.Peers{Emptied: true}},
		"a restored cluster awaits it": {
			screen: doctorScreen{results: []doctor.Result{{Check: "membership", State: doctor.OK}}}, known: doctor.Peers{Emptied: true}, want: true,
		},
	} {
		tt.screen.explainNeverStarted(t.TempDir(), tt.known)
		screen := render(t, tt.screen)
		if strings.Contains(screen, "has not been started yet") != tt.want || (tt.want && strings.Contains(screen, "No problems found")) {
			t.Errorf("%s:\n%s", name, screen)
		}
	}
}
