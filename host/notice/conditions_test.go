package notice

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
)

func TestNotices_ofSettings(t *testing.T) {
	c := config.NewConfig()
	c.AutoRepair = false
	c.StrictReconfigCheck = false
	c.AuditLog = "-"
	c.AuditLevel = "none"
	c.BcryptCost = 99
	c.ForceNewCluster = true
	c.BackupEncryptTo = []string{"age1"}
	c.LoginKeyCAFile = filepath.Join(t.TempDir(), "missing")
	c.RestoreFrom = filepath.Join(t.TempDir(), "snapshot.db")
	testkit.Must(t, os.WriteFile(c.RestoreFrom, nil, 0o600))

	c = config.WithEmptySettings(c, config.EmptySettings{BackupTo: true})

	found := testhealth.Of(Settings(c, true)...)
	testhealth.Provoked(t, "backup-to-empty", found...)
	testhealth.Provoked(t, "auto-repair", found...)
	testhealth.Provoked(t, "strict-reconfig-check", found...)
	testhealth.Provoked(t, "audit-log", found...)
	testhealth.Provoked(t, "bcrypt-cost", found...)
	testhealth.Provoked(t, "force-new-cluster", found...)
	testhealth.Provoked(t, "restore-from", found...)
	testhealth.Provoked(t, "restore-from-unused", found...)
	testhealth.Provoked(t, "restore-key-file", found...)
	testhealth.Provoked(t, "file-unreadable", testhealth.Of(NewFiles(t.Context(), c).Notices()...)...)
}

func TestNotices_keepTheirCodes(t *testing.T) {
	withCode := func(code string, notices ...*Notice) []health.Condition {
		return testhealth.Of(slices.DeleteFunc(notices, func(n *Notice) bool { return n.GetCode() != code })...)
	}
	misnamed := func(builtInCA bool) []*Notice {
		served := &tls.Config{Certificates: []tls.Certificate{{Leaf: &x509.Certificate{DNSNames: []string{"old"}}}}}
		port := &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return served, nil }}
		names := NewNames(nil, port, builtInCA)
		names.last.Store(&[]string{"new"})
		return names.Notices()
	}
	formed := Size{Flag: 3, Voters: 1, Founders: 1}
	targeted := Size{Flag: 3, Autopilot: true, Target: 1, Known: true}

	testhealth.Provoked(t, "host-record", withCode("host-record", NoRecord("/etc/record", os.ErrPermission, true))...)
	testhealth.Provoked(t, "peer-address", withCode("peer-address", Hinted("a", "b", time.Second))...)
	testhealth.Provoked(t, "peer-address-stale", withCode("peer-address", Hinted("a", "b", time.Hour))...)
	testhealth.Provoked(t, "cluster-size", withCode("cluster-size", formed.Notices()...)...)
	testhealth.Provoked(t, "cluster-size-target", withCode("cluster-size", targeted.Notices()...)...)
	testhealth.Provoked(t, "certificate-names", withCode("certificate-names", misnamed(false)...)...)
	testhealth.Provoked(t, "certificate-names-built-in", withCode("certificate-names", misnamed(true)...)...)
	testhealth.Provoked(t, "cluster-secret", withCode("cluster-secret", outdatedSecret(true))...)
	testhealth.Provoked(t, "cluster-secret-unused", withCode("cluster-secret", outdatedSecret(false))...)
}

func TestCluster_notices(t *testing.T) {
	newMember := func(peer, client, key string) Member {
		return Member{Name: peer, PeerURLs: []string{"https://" + peer}, ClientURLs: []string{"https://" + client}, HostKey: key}
	}
	const shared, local = "the same host key", "only on localhost"

	var found []health.Condition
	for name, c := range map[string]struct {
		self, other Member
		formedAlone bool
		want        string
	}{
		"own keys":            {newMember("a", "a", "1"), newMember("b", "b", "2"), true, ""},
		"no keys":             {newMember("a", "a", ""), newMember("b", "b", ""), true, ""},
		"copied key":          {newMember("a", "a", "1"), newMember("b", "b", "1"), false, shared},
		"one host":            {newMember("a:1", "localhost", "1"), newMember("A:2", "a", "1"), true, ""},
		"development":         {newMember("localhost:1", "localhost", "1"), newMember("127.0.0.1:2", "localhost", "1"), true, ""},
		"loopback addresses":  {newMember("127.0.0.1", "127.0.0.1", ""), newMember("127.0.0.2", "127.0.0.2", ""), true, ""},
		"grown":               {newMember("a", "localhost", ""), newMember("b", "localhost", ""), true, local},
		"unlike the others":   {newMember("a", "[::1]:2379", ""), newMember("b", "b", ""), false, local},
		"all local by design": {newMember("a", "localhost", ""), newMember("b", "localhost", ""), false, ""},
	} {
		notices := Cluster{Self: c.self, Others: []Member{c.other}, FormedAlone: c.formedAlone}.Notices()
		wantNote(t, name, notices, c.want)
		found = append(found, testhealth.Of(notices...)...)
	}
	testhealth.Provoked(t, "host-key-shared", found...)
	testhealth.Provoked(t, "local-clients-only", found...)
}
