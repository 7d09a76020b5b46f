package probe

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestSRV_followsTheAdoption(t *testing.T) {
	report := func(scheme string, adopted bool, notice string) []doctor.Member {
		return []doctor.Member{{Err: "down"}, {Raft: &conclavepb.RaftReport{
			Ready: true, Cas: &conclavepb.CAReport{Adopted: adopted}, Notices: []*conclavepb.Notice{{Code: notice}},
			Membership: &conclavepb.RaftMembership{Servers: []*conclavepb.RaftServer{{PeerUrls: []string{scheme + "://m1:2380"}}}},
		}}}
	}

	clusters := map[string][]doctor.Member{
		"ordinary":    report("https", false, ""),
		"pending":     report("http", false, conclavepb.NoticeAdoption),
		"pending TLS": report("https", false, conclavepb.NoticeAdoption),
		"adopted":     report("https", true, conclavepb.NoticePlaintext),
		"finished":    report("https", true, ""),
	}

	for _, c := range []struct{ cluster, published, state, text string }{
		{"ordinary", "server client", "", ""},
		{"pending", "server client", doctor.OK, "only after the adoption"},
		{"pending", "server server-ssl", doctor.Failed, "remove _etcd-server-ssl._tcp.cluster.test"},
		{"pending TLS", "server-ssl client-ssl", doctor.OK, ""},
		{"adopted", "server client", doctor.Failed, "publish _etcd-server-ssl._tcp.cluster.test"},
		{"adopted", "server server-ssl", doctor.Failed, ": remove _etcd-server._tcp"},
		{"adopted", "server-ssl client", doctor.OK, "publish _etcd-client-ssl._tcp"},
		{"finished", "server-ssl client client-ssl", doctor.Failed, ": remove _etcd-client._tcp"},
		{"finished", "client-ssl", doctor.OK, ""},
		{"finished", "other", doctor.Failed, "publish them"},
	} {
		var records []dnssrv.Record
		for name := range strings.FieldsSeq(c.published) {
			records = append(records, dnssrv.Record{Host: "m1.cluster.test", Service: "_etcd-" + name + "._tcp", Port: 1})
		}

		server, err := dnssrv.NewServer("cluster.test", records, zerolog.Nop())
		if err == nil {
			err = server.Listen("127.0.0.1:0")
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = server.Close() })

		r, applies := SRV{Domain: "cluster.test.", Server: server.Addr()}.Check(t.Context(), clusters[c.cluster])
		if c.state == doctor.Failed {
			testhealth.Provoked(t, "srv-records", r.Conditions...)
		}
		if applies != (c.state != "") || r.State != c.state || !strings.Contains(fmt.Sprint(r), c.text) {
			t.Errorf("%+v: got %+v", c, r)
		}
	}
}
