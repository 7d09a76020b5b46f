//go:build interop

package cluster_test

import (
	"fmt"
	"net/http"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// postgresBin is where Debian's postgresql-15 has its programs.
const postgresBin = "/usr/lib/postgresql/15/bin"

// databases are two PostgreSQL servers. Patroni makes one of them the primary, and
// keeps its name in a cluster, through etcd's JSON gateway.
type databases struct {
	t     *testing.T
	dir   string // readable by the user that runs them
	owner *user.User
	nodes []*database
}

// database is a PostgreSQL server and the Patroni that manages it.
type database struct {
	cluster              *databases
	name, addr           string
	port, restPort       string // of PostgreSQL and of Patroni
	home, data, settings string
	proc                 *process
}

// patroniSettings is Patroni's configuration. Timeouts are as short as it allows, for a quick failover. fsync is
// off because no machine crashes.
const patroniSettings = `scope: demo
namespace: /service/
name: %[1]s
restapi: {listen: "%[2]s:%[4]s", connect_address: "%[2]s:%[4]s"}
%[6]s
bootstrap:
  dcs: {ttl: 8, loop_wait: 1, retry_timeout: 3, maximum_lag_on_failover: 1048576, postgresql: {use_pg_rewind: false}}
  initdb: [{encoding: UTF8}, {auth: trust}, no-sync]
  pg_hba: ["local all all trust", "host all all 127.0.0.0/8 trust", "host replication all 127.0.0.0/8 trust"]
postgresql:
  listen: "%[2]s:%[3]s"
  connect_address: "%[2]s:%[3]s"
  bin_dir: %[7]s
  data_dir: %[5]s/data
  pgpass: %[5]s/pgpass
  authentication: {superuser: {username: postgres, password: none}, replication: {username: copier, password: none}}
  basebackup: [{checkpoint: fast}, no-sync]
  parameters: {unix_socket_directories: %[5]s, fsync: "off", shared_buffers: 16MB, max_connections: 20}
`

// startDatabases starts two servers. etcd3 is that section of Patroni's configuration, and files are copied for it
// to use.
func startDatabases(t *testing.T, etcd3 string, files ...string) *databases {
	t.Helper()
	requireProgram(t, "patroni")
	d := &databases{t: t}
	var err error
	if d.owner, err = user.Current(); err != nil {
		t.Fatal(err)
	}
	if d.owner.Uid == "0" { // PostgreSQL refuses to run as root
		if d.owner, err = user.Lookup("postgres"); err != nil {
			t.Fatal(err)
		}
	}

	d.dir = t.TempDir()
	if err := os.Chmod(filepath.Dir(d.dir), 0o711); err != nil { // otherwise other users cannot enter it
		t.Fatal(err)
	}
	for _, from := range files {
		text, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		writeFile(t, filepath.Join(d.dir, filepath.Base(from)), string(text))
	}

	for i := range 2 {
		n := &database{cluster: d, name: fmt.Sprintf("pg%d", i+1), addr: loopback()}
		n.port = freePort(t)
		n.restPort = freePort(t)
		n.home = filepath.Join(d.dir, fmt.Sprintf("pg%d", i+1))
		n.data = filepath.Join(n.home, "data")
		if err := os.Mkdir(n.home, 0o700); err != nil {
			t.Fatal(err)
		}
		n.settings = writeFile(t, filepath.Join(n.home, "patroni.yml"), fmt.Sprintf(patroniSettings,
			n.name, n.addr, n.port, n.restPort, n.home, strings.ReplaceAll(etcd3, "DIR", d.dir), postgresBin))
		d.nodes = append(d.nodes, n)
	}

	d.chownFiles()
	for _, n := range d.nodes {
		n.launch()
	}
	return d
}

// chownFiles makes the database user the owner of all files.
func (d *databases) chownFiles() {
	uid, _ := strconv.Atoi(d.owner.Uid)
	gid, _ := strconv.Atoi(d.owner.Gid)
	err := filepath.WalkDir(d.dir, func(path string, _ os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Chown(path, uid, gid)
	})
	if err != nil {
		d.t.Fatal(err)
	}
}

func (n *database) launch() {
	n.cluster.t.Helper()
	argv := []string{requireProgram(n.cluster.t, "patroni"), n.settings}
	if os.Geteuid() == 0 {
		argv = append([]string{requireProgram(n.cluster.t, "setpriv"), "--reuid", n.cluster.owner.Uid, "--regid", n.cluster.owner.Gid, "--clear-groups", "--pdeathsig", "KILL", "--"}, argv...)
	}
	n.cluster.t.Cleanup(func() { n.stopServer() }) // runs after its Patroni has exited
	n.proc = launch(n.cluster.t, n.name, n.home, argv...)
}

// kill kills Patroni and its server at once, as the loss of their host would.
func (n *database) kill() {
	n.proc.Kill()
	n.stopServer()
}

// stopServer stops the server, which is not a child of Patroni, and waits for it to exit.
func (n *database) stopServer() {
	text, err := os.ReadFile(filepath.Join(n.data, "postmaster.pid"))
	if err != nil {
		return // not running
	}
	line, _, _ := strings.Cut(string(text), "\n")
	pid, err := strconv.Atoi(line)
	// The PID file may be stale, so signal the process only if it uses this data directory.
	if command, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); err != nil || !strings.Contains(string(command), n.data) {
		return
	}
	_ = syscall.Kill(pid, syscall.SIGQUIT) // immediate shutdown
	testkit.UntilNoError(n.cluster.t, 15*time.Second, n.name+" to exit", func() error {
		if syscall.Kill(pid, 0) == nil {
			return fmt.Errorf("process %d is still running", pid)
		}
		return nil
	})
}

// checkRole asks Patroni whether the server has a role.
func (n *database) checkRole(role string) error {
	resp, err := (&http.Client{Timeout: 5 * time.Second}).Get("http://" + n.addr + ":" + n.restPort + "/" + role)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s is not a %s: %s", n.name, role, resp.Status)
	}
	return nil
}

// sql runs a statement.
func (n *database) sql(statement string) (string, error) {
	out, err := tryRun(n.home, "", requireProgram(n.cluster.t, "psql"), "-XAtq", "-v", "ON_ERROR_STOP=1",
		fmt.Sprintf("host=%s port=%s user=postgres dbname=postgres connect_timeout=5", n.addr, n.port), "-c", statement)
	return strings.TrimSpace(out), err
}

// awaitPrimary waits until one of the running servers accepts writes, and returns it.
func (d *databases) awaitPrimary(timeout time.Duration, description string) *database {
	d.t.Helper()
	var found *database
	testkit.UntilNoError(d.t, timeout, description, func() error {
		var err error
		for _, n := range d.nodes {
			if !n.proc.Running() {
				continue
			}
			if err = n.checkRole("primary"); err != nil {
				continue
			}
			if _, err = n.sql("create table if not exists seen(what text); insert into seen values ('" + n.name + "')"); err == nil {
				found = n
				return nil
			}
		}
		return err
	})

	return found
}

// awaitReplica waits until the other server streams from the primary and Patroni reports it as a replica. It returns that server.
func (d *databases) awaitReplica(primary *database) *database {
	d.t.Helper()
	replica := d.nodes[0]
	if replica == primary {
		replica = d.nodes[1]
	}
	testkit.UntilNoError(d.t, databaseTimeout, replica.name+" to follow", func() error {
		if err := replica.checkRole("replica"); err != nil {
			return err
		}
		streaming, err := primary.sql("select count(*) from pg_stat_replication where state = 'streaming'")
		if err == nil && streaming != "1" {
			err = fmt.Errorf("%s servers follow %s", streaming, primary.name)
		}
		return err
	})
	return replica
}
