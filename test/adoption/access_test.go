package adoption

import (
	"slices"
	"strings"
	"testing"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func TestRevocation_saysWhatRemains(t *testing.T) {
	skipUnlessInSuite(t)
	t.Parallel()

	remains := map[transport]string{
		plaintext: "plaintext access remains", autoTLS: "anonymous TLS access remains", ownCertificates: "old CA remains",
	}
	reported := map[transport]string{plaintext: "failed", autoTLS: "failed", ownCertificates: "--client-crl-file"}

	forEachTransport(t, func(t *testing.T, old transport) {
		c := startCluster(t, old)
		c.asOldClient("conclave user add app --no-password")
		c.adoptAndMove()
		c.awaitStatus("an old client", func(s *pb.AdoptionStatus) bool {
			return slices.ContainsFunc(s.Members, func(m *pb.MemberAdoption) bool { return len(m.OldClients) > 0 })
		})

		warns := func(command string) {
			if !strings.Contains(c.asNewClient(command), remains[old]) {
				t.Errorf("%s does not mention %q", command, remains[old])
			}
		}

		warns("conclave cert revoke --user app")
		c.expectRejected("a revoked certificate", c.newCredentials("app"))
		c.await("to serve an old client", c.oldCredentials("app"), get)
		c.awaitCheck(c.newShell("conclave doctor -w json"), "old-clients", reported[old])

		warns("conclave user delete app")
		warns("conclave member evict m3 --yes")
	})
}

func TestOldClients_needACertificateToChangeTrust(t *testing.T) {
	skipUnlessInSuite(t)
	t.Parallel()
	for _, old := range []transport{plaintext, autoTLS} {
		t.Run(string(old), func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, old)
			c.adoptAndMove()

			changes := []string{
				"conclave cert issue root --out second",
				"conclave join-token create --user app",
				"conclave recovery-key new --replace --out recovery.key",
				"conclave cluster-secret rotate --out next.secret",
				"conclave cert ca rotate",
			}
			for _, command := range changes {
				c.expectFailure("requires https and a client certificate", c.oldShell(command))
			}

			c.enableAuthentication()
			for _, command := range changes {
				c.expectFailure("requires https and a client certificate", c.oldShell("ETCDCTL_USER=root:password "+command))
				c.asNewClient(command)
			}
		})
	}
}

func TestCAFile_verifiesNamesAndAddresses(t *testing.T) {
	skipUnlessInSuite(t)
	t.Parallel()
	forEachTransport(t, func(t *testing.T, old transport) {
		c := newCluster(t, old, 3)
		c.issueOldCertificates() // the server certificate has only a name
		for _, h := range c.hosts {
			h.advertised = "localhost"
		}
		c.start(c.hosts...)
		c.startTraffic()
		c.adoptAndMove()

		c.asNewClient("conclave cert issue offline --out offline --data-dir m2/data --cluster-secret-file cluster.secret")
		c.asNewClient("conclave join-token create --user invited")
		c.retry("", c.shell("conclave cert request --join-token-file invited.token --out invited"))

		users := []string{"app", "offline", "invited"}
		c.verifyByNameAndAddress(users)

		for _, h := range c.hosts {
			c.restart(secured, h)
			user := "after-" + h.name
			c.asNewClient("conclave cert issue " + user + " --out " + user)
			users = append(users, user)
			c.verifyByNameAndAddress(users)
		}
	})
}

func (c *cluster) verifyByNameAndAddress(users []string) {
	c.t.Helper()
	for _, h := range c.hosts {
		for _, name := range []string{h.advertised, h.ip} {
			target := &host{advertised: name, clientPort: h.clientPort}
			for _, user := range users {
				h.process.Await(timeout, "to serve "+user+" at "+name, func() error {
					return c.call(c.newCredentials(user), target, get)
				})
			}
		}
	}
}
