package restores_test

import (
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// A member that was restored by hand waits until the SRV records have the others.
func TestRestore_incompleteSRV(t *testing.T) {
	testcluster.RealTime(t, "needs a DNS server")
	t.Parallel()
	s := startSiteOf(t, 1, false)
	old := s.client(s.Members[0], "")
	seen := s.put(old, "a")
	path := filepath.Join(t.TempDir(), "backup.db")
	must(t, os.WriteFile(path, s.snapshot(old), 0o600))
	s.Stop()

	dns, err := dnssrv.NewServer("conclave.test", nil, zerolog.Nop())
	must(t, err)
	must(t, dns.Start("127.0.0.1:0"))
	defer dns.Close()

	m := testcluster.New(t, 2, testcluster.Options{Log: &s.log, Configure: func(_ int, c *daemon.Config) {
		c.InitialCluster = ""
		c.AdvertisePeerURLs = nil
		c.Dial = nil
		c.DiscoverySRV = "conclave.test"
		c.DiscoverySRVServer = dns.Addr()
	}}).Members
	peerURL := func(m *testcluster.Member) string {
		return strings.Replace(m.PeerURL, "127.0.0.1", m.Name+".conclave.test", 1)
	}

	var records []dnssrv.Record
	for _, member := range m {
		_, err := datadir.Restore(datadir.RestoreConfig{
			Snapshot: path, DataDir: member.Dir, Name: member.Name, Token: "new", Bump: restore.Margin,
			PeerURLs: peerURL(member), InitialCluster: "m1=" + peerURL(m[0]) + ",m2=" + peerURL(m[1]),
		})
		must(t, err)

		host := member.Name + ".conclave.test"
		address := netip.MustParseAddrPort(strings.TrimPrefix(member.PeerURL, "http://"))
		records = append(records, dnssrv.Record{Host: host, Addr: address.Addr()},
			dnssrv.Record{Host: host, Service: "_etcd-server._tcp", Port: address.Port()})
		must(t, dns.SetRecords(records))
		member.Launch()
		s.awaitLog("discovery lists only 1 of the 2 members")
	}
	s.wantKeys(s.client(m[0], ""), "a", seen)
}
