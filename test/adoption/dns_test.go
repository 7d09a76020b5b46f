package adoption

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/testproc"
)

// isolated reports whether the test runs in its own network, with 127.0.0.1 as its name server. If not, it
// runs the test there, and the caller must return.
func isolated(t *testing.T) bool {
	const marker = "ADOPTION_TEST_ISOLATED"
	if os.Getenv(marker) != "" {
		return true
	}

	testkit.SkipUnlessLinux(t, "namespaces")
	if os.Geteuid() != 0 {
		testkit.SkipHost(t, "needs root for namespaces")
	}

	const script = `ip link set lo up; echo nameserver 127.0.0.1 >"$0"; mount --bind "$0" /etc/resolv.conf; exec "$@"`
	cmd := exec.Command("unshare", "--net", "--mount", "sh", "-ec", script, filepath.Join(t.TempDir(), "resolv.conf"),
		os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$", "-all", "-kubernetes="+*kubernetesDir)
	cmd.Env = append(os.Environ(), marker+"=1", "CONCLAVE_BINARY="+testproc.Binary(t))
	cmd.SysProcAttr = testproc.DieWithParent()

	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Error(err)
	}
	return false
}

const namedConf = `options {
	directory "."; pid-file none; session-keyfile none;
	listen-on { 127.0.0.1; }; listen-on-v6 { none; };
	recursion no; dnssec-validation no; notify no;
};
controls { };
zone "%s" { type primary; file "zone"; };
`

// nameServer is BIND with the zone of a cluster.
type nameServer struct {
	cluster *cluster
	serial  int
	process *testproc.Program
}

// publish lists the cluster's hosts under exactly the given services.
func (s *nameServer) publish(services ...string) {
	c := s.cluster
	s.serial++
	zone := fmt.Appendf(nil, "$TTL 1\n@ SOA ns hostmaster %d 60 10 3600 1\n@ NS ns\nns A 127.0.0.1\n", s.serial)
	for _, h := range c.hosts {
		zone = fmt.Appendf(zone, "%s A %s\n", h.name, h.ip)
		for _, service := range services {
			port := h.peerPort
			if strings.HasPrefix(service, "client") {
				port = h.clientPort
			}
			zone = fmt.Appendf(zone, "_etcd-%s._tcp SRV 0 0 %s %s\n", service, port, h.name)
		}
	}
	c.write(c.path("zone"), zone)

	if s.process == nil {
		c.write(c.path("named.conf"), fmt.Appendf(nil, namedConf, c.domain))
		s.process = testproc.Launch(c.t, "named", c.dir, "named", "-g", "-n", "1", "-c", c.path("named.conf"))
	} else {
		testkit.Must(c.t, s.process.Signal(syscall.SIGHUP))
	}
	s.process.AwaitOutput(timeout, "all zones loaded", fmt.Sprint("loaded serial ", s.serial))
}

func TestEtcd_withSRVRecords(t *testing.T) {
	skipUnlessInSuite(t)
	if !isolated(t) {
		return
	}

	c := newCluster(t, plaintext, 3)
	c.domain = "cluster.test"
	next := c.newHost(4)
	for i, h := range append(c.hosts, next) {
		h.ip = fmt.Sprint("127.0.0.", 11+i)
		h.advertised = h.name + "." + c.domain
	}

	const withTLS = " --cacert root/ca.pem --cert root/root.pem --key root/root-key.pem"
	etcdctl := testproc.Tool(t, "etcdctl") + " put found by-dns --discovery-srv " + c.domain
	doctorReports := func(want string) { c.awaitCheck(c.doctorCommand(c.hosts[0]), "srv-records", want) }
	dns := nameServer{cluster: c}

	dns.publish("server", "client")
	c.startEtcd()
	c.takeOver()
	c.adoptAndMove()
	c.retry("OK", c.shell(etcdctl))
	doctorReports("publish _etcd-server-ssl")

	dns.publish("server-ssl", "client")
	c.retry("OK", c.shell(etcdctl))
	dns.publish("server-ssl", "client", "client-ssl")
	c.retry("OK", c.shell(etcdctl+withTLS))
	c.removeOldFlags()
	doctorReports("remove _etcd-client._tcp")

	publish := func() { dns.publish("server-ssl", "client-ssl") }
	publish()
	doctorReports(checkPasses)
	// The data directory still has the members' first URLs.
	kill(c.hosts[1])
	c.awaitCheck(c.doctorCommand(c.hosts[0]), "members", "m2 ("+c.hosts[1].peerURL("https"))
	c.start(c.hosts[1])
	c.replaceHost(next, publish)
	c.retry("OK", c.shell(etcdctl+withTLS))
	c.checkWriteGaps()
}
