package sidefaults

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/bootstrap/dnssrv"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
	"github.com/conclave-kv/conclave/test/testproc"
)

const domain = "cluster.test"

func configFile(c *cell) {
	text, err := json.Marshal(c.flags) // JSON is YAML
	c.must(err)
	clear(c.flags)
	c.fileFlag("config-file", text)
}

func dataDirectories(c *cell) {
	builtInCA(c) // for the host record
	c.flags["wal-dir"] = c.directory("wal-dir")
}

func ports(c *cell) {
	builtInCA(c)
	c.endpoint = "http://" + c.port("listen-client-http-urls")
	c.flags["listen-client-http-urls"] = c.endpoint
	c.flags["listen-metrics-urls"] = "http://" + c.port("listen-metrics-urls")
	c.flags["listen-console-urls"] = "https://" + c.port("listen-console-urls")
	c.flags["listen-discovery-urls"] = "http://" + c.port("listen-discovery-urls")
	c.flags["listen-dns"] = c.port("listen-dns")
	c.flags["dns-domain"] = domain
}

func builtInCA(c *cell) {
	secret, err := vault.NewSecret(time.Now())
	c.must(err)
	text, err := secret.Encode()
	c.must(err)
	c.fileFlag("cluster-secret-file", text)
	c.flags["first-state"] = testkit.WriteOpenState(c.t, c.home) // the cell's client has no certificate
	c.listenForPeers("https")

	hostKey := filepath.Join(c.directory("etc"), "host.key")
	_, err = vault.NewHostKey(hostKey, time.Now())
	c.must(err)
	c.giveToMember(hostKey)
	c.flags["host-key-file"] = hostKey
	c.targets["host-key-file"] = func() func() { return c.breakFile(hostKey) }
}

// newAgeKey returns a key in the format of recovery keys and backup keys.
func (c *cell) newAgeKey() (private, public []byte) {
	path := c.path("age.key")
	key, err := vault.NewRecoveryKey(path, time.Now())
	c.must(err)
	private, err = os.ReadFile(path)
	c.must(err)
	return private, []byte(key.Recipient())
}

func recoveryKey(c *cell) {
	builtInCA(c)
	private, _ := c.newAgeKey()
	c.fileFlag("recovery-key-file", private)
}

func ownCertificates(c *cell) {
	id := c.newIdentity()
	for _, prefix := range []string{"", "client-", "peer-", "peer-client-"} {
		c.fileFlag(prefix+"cert-file", id.cert)
		c.fileFlag(prefix+"key-file", id.key)
	}
	c.fileFlag("trusted-ca-file", id.cert)
	c.fileFlag("peer-trusted-ca-file", id.cert)
	c.fileFlag("client-crl-file", id.crl)
	c.fileFlag("peer-crl-file", id.crl)

	c.listenForPeers("https")
	c.listenForClients("https")
	c.client.Transport = &http.Transport{TLSClientConfig: id.config}
}

func encryptedKey(c *cell) {
	ownCertificates(c)
	c.fileFlag("key-passphrase-file", []byte("a long passphrase"))

	key, err := os.ReadFile(c.flags["key-file"])
	c.must(err)
	key, err = certificate.Passphrases(c.flags["key-passphrase-file"]).Lock(key)
	c.must(err)
	c.fileFlag("key-file", key)
}

func secondCertificate(c *cell) {
	builtInCA(c)
	id := c.newIdentity()
	c.fileFlag("sni-cert-file", id.cert)
	c.fileFlag("sni-key-file", id.key)
	c.fileFlag("sni-ca-file", id.cert)
}

func signedTokens(c *cell) {
	c.flags["auth-token"] = "jwt,sign-method=ES256,priv-key=" + c.file("auth-token", c.newIdentity().key)
}

func acme(c *cell) {
	server := &acmeServer{identity: c.newIdentity()}
	c.flags["acme-directory"] = c.service("acme-directory", server.config, server)
	c.flags["acme-hosts"] = domain
	c.flags["listen-acme"] = c.port("listen-acme")
	c.flags["listen-client-urls"] += ",https://" + testkit.Addr(c.t)
	c.fileFlag("acme-ca-file", server.cert)
	c.fileFlag("acme-eab-file", []byte("key-id c2VjcmV0"))
	c.progress = server.downloads.Load
}

func loginKeys(c *cell) {
	builtInCA(c)
	id := c.newIdentity()
	c.flags["login-key-url"] = c.service("login-key-url", id.config, http.NotFoundHandler())
	c.fileFlag("login-key-token-file", []byte("token"))
	c.fileFlag("login-key-ca-file", id.cert)
}

// withAutopilot makes the member keep using discovery. It returns the address of its peer port.
func (c *cell) withAutopilot() netip.AddrPort {
	builtInCA(c)
	c.flags["autopilot"] = "true"
	c.flags["cluster-size"] = "1"
	return netip.MustParseAddrPort(strings.TrimPrefix(c.flags["listen-peer-urls"], "https://"))
}

func srvRecords(c *cell) {
	peer := c.withAutopilot()
	record := dnssrv.Record{Host: "m1." + domain, Addr: peer.Addr(), Service: "_etcd-server-ssl._tcp", Port: peer.Port()}
	c.flags["discovery-srv"] = domain
	c.flags["discovery-srv-server"] = c.nameServer(record)
}

func addressRecords(c *cell) {
	peer := c.withAutopilot()
	c.flags["discovery-dns"] = fmt.Sprintf("peers.%s:%d", domain, peer.Port())
	c.flags["discovery-srv-server"] = c.nameServer(dnssrv.Record{Host: "peers." + domain, Addr: peer.Addr()})
}

func discoveryCommand(c *cell) {
	peer := c.withAutopilot()
	c.flags["discovery-exec"] = c.script("discovery-exec", "echo "+peer.String())
}

// otherMember returns a member that provides a service to this one.
func (c *cell) otherMember() *cell { return newCell(c.t, c.programs, row{}, "") }

func discoveryURL(c *cell) {
	registry := c.otherMember()
	registry.flags["enable-discovery"] = "true"
	registry.start()
	address, _, err := testproc.URLs{MetricsURL: registry.endpoint}.Get("/new?size=1", startTimeout)
	c.must(err)

	forwardTo := func(to string) http.Handler {
		parsed, err := url.Parse(to)
		c.must(err)
		return httputil.NewSingleHostReverseProxy(parsed)
	}
	service := c.service("discovery", nil, forwardTo(registry.endpoint))
	c.flags["discovery"] = service + strings.TrimPrefix(strings.TrimSpace(address), registry.endpoint)
	c.flags["discovery-proxy"] = c.service("discovery-proxy", nil, forwardTo(service))

	c.form()
	c.flags["initial-cluster-state"] = "existing" // as the manual advises
}

func discoveryToken(c *cell) {
	registry := c.otherMember()
	ownCertificates(registry)
	registry.start()
	c.targets["discovery-endpoints"] = func() func() {
		if c.fault == hanging {
			c.must(registry.process.Pause())
			return func() { c.must(registry.process.Signal(syscall.SIGCONT)) }
		}
		registry.stop()
		return registry.start
	}

	setSize := []string{c.conclave, "put", "/_etcd/registry/token/_config/size", "1", "--endpoints", registry.endpoint}
	for flag, source := range map[string]string{"cert": "cert-file", "key": "key-file", "cacert": "trusted-ca-file"} {
		text, err := os.ReadFile(registry.flags[source])
		c.must(err)
		c.fileFlag("discovery-"+flag, text)
		setSize = append(setSize, "--"+flag, registry.flags[source])
	}
	testproc.Retry(c.t, c.home, "", setSize...)
	c.flags["discovery-token"] = "token"
	c.flags["discovery-endpoints"] = registry.endpoint

	c.form()
	c.flags["initial-cluster-state"] = "existing" // as the manual advises
}

// joinToken makes the member the second one of a cluster.
func joinToken(c *cell) {
	founder := c.otherMember()
	builtInCA(founder)
	admin := "https://" + testkit.Addr(c.t)
	founder.flags["name"] = "m0"
	founder.flags["listen-client-urls"] += "," + admin
	founder.start()

	c.listenForPeers("https")
	token := c.path("token")
	testproc.Run(c.t, c.home, c.conclave, "cert", "issue", "root",
		"--cluster-secret-file", founder.flags["cluster-secret-file"], "--data-dir", founder.flags["data-dir"])
	testproc.Retry(c.t, c.home, "", c.conclave, "member", "add", "m1", "--peer-urls", c.flags["listen-peer-urls"], "--join-token", token,
		"--endpoints", admin, "--cacert", "ca.pem", "--cert", "root.pem", "--key", "root-key.pem")

	text, err := os.ReadFile(token)
	c.must(err)
	c.fileFlag("join-token-file", text)
	c.flags["host-key-file"] = filepath.Join(c.directory("etc"), "host.key")
	c.form()
	c.flags["join"] = c.service("join", c.newIdentity().config, http.NotFoundHandler())
}

func firstState(c *cell) {
	password := c.file("first-state:password", []byte("a long password"))
	c.flags["bcrypt-cost"] = "4"
	c.fileFlag("first-state", fmt.Appendf(nil, "{version: 1, authentication: off, users: [{name: alice, password-file: %s}]}", password))
}

// sizeOf returns a function for cell.progress.
func sizeOf(path string) func() int64 {
	return func() int64 {
		info, err := os.Stat(path)
		if err != nil {
			return 0
		}
		return info.Size()
	}
}

// outputFile sets the row's flag to a file in a directory of its own.
func (c *cell) outputFile() {
	path := filepath.Join(c.directory(c.name()), "log")
	c.flags[c.flag] = path
	c.targets[c.flag+":file"] = func() func() { return c.breakFile(path) }
	c.progress = sizeOf(path)
}

func logFile(c *cell) {
	c.outputFile()
	c.flags["log-level"] = "debug"
	c.flags["warning-unary-request-duration"] = "1ns" // each write is logged
}

func auditFile(c *cell) { c.outputFile() }

func auditFailClosed(c *cell) {
	c.outputFile()
	c.flags["audit-fail-closed"] = "true"
}

// auditSyslog gives the member its own /dev and /var/run, so that it cannot reach the host's log.
func auditSyslog(c *cell) {
	dev := c.directory("dev")
	c.must(os.Mkdir(filepath.Join(dev, "shm"), 0o755)) // it may have the temporary files
	const script = `mount -n --bind /dev/shm "$0/shm"; mount -n --bind "$0" /var/run; mount -n --rbind "$0" /dev; exec "$@"`
	c.wrapper = []string{"unshare", "--mount", "sh", "-ec", script, dev}
	c.flags["audit-log"] = "syslog"

	path := filepath.Join(dev, "log")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path})
	c.must(err)
	c.giveToMember(path)
	c.targets["audit-log:syslog"] = func() func() { return c.breakFile(path) }

	received, err := os.Create(c.path("received"))
	c.must(err)
	c.progress = sizeOf(received.Name())

	var reader sync.WaitGroup
	reader.Go(func() { _, _ = io.Copy(received, socket) }) // until the socket is closed
	c.t.Cleanup(func() {
		c.must(socket.Close())
		reader.Wait()
		c.must(received.Close())
	})
}

func (c *cell) backUpContinuously(to string) {
	c.flags["backup-to"] = to
	c.flags["backup-continuous"] = "true"
	c.flags["backup-max-loss"] = "2s"
	c.hangOnRead = true
	c.progress = func() int64 { return c.metric("conclave_backup_segments_total") }
}

func backupDirectory(c *cell) {
	c.backUpContinuously("file://" + c.directory("backup-to") + "?shared=true")
}

func encryptedBackups(c *cell) {
	backupDirectory(c)
	_, public := c.newAgeKey()
	c.fileFlag("backup-encrypt-to", public)
}

func backupCommand(c *cell) {
	received := filepath.Join(c.directory("received"), "backups")
	c.flags["backup-to"] = "exec:" + c.script("backup-to:command", "cat >>"+received)
	c.flags["backup-every"] = "1m"
	c.progress = sizeOf(received)
}

func (c *cell) backUpToBucket() {
	id := c.newIdentity()
	c.backUpContinuously("s3://backups/prod?endpoint=" + c.service("backup-to:bucket", id.config, newBucket()))
	c.env = append(c.env, "AWS_CA_BUNDLE="+c.file("backup-to:ca-bundle", id.cert))
}

func bucketWithKeys(c *cell) {
	c.backUpToBucket()
	c.fileFlag("backup-credentials-file", []byte("[default]\naws_access_key_id = "+accessKey+"\naws_secret_access_key = secret\n"))
}

func bucketWithAgent(c *cell) {
	c.backUpToBucket()
	c.flags["backup-credentials-source"] = "container"
	c.env = append(c.env,
		"AWS_CONTAINER_CREDENTIALS_FULL_URI="+c.service("backup-credentials-source", nil, http.HandlerFunc(credentialsAgent)),
		"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE="+c.file("backup-credentials-source:token", []byte(agentToken)))
}

func bucketBehindProxy(c *cell) {
	bucketWithKeys(c)
	_, addr, _ := strings.Cut(c.flags["backup-to"], "endpoint=https://")
	c.flags["backup-proxy"] = c.service("backup-proxy", nil, tunnelTo(addr))
}

func restore(c *cell) {
	c.form()
	private, _ := c.newAgeKey()
	c.flags["restore-from"] = c.directory("restore-from")
	c.fileFlag("restore-key-file", private)
}
