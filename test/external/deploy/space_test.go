package deploy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// network is a bridge with its own address, and one network namespace for each pod. It does not touch
// this process's namespace.
type network struct {
	prefix string
	hub    string // the bridge's namespace, from which the test connects
	pods   int
}

const hubAddr = "10.244.0.1"

var networks atomic.Int32

func needRoot(t *testing.T) {
	t.Helper()
	if os.Getuid() != 0 {
		testkit.SkipHost(t, "needs root, to make network namespaces")
	}
}

func newNetwork(t *testing.T) *network {
	t.Helper()
	n := &network{prefix: fmt.Sprintf("deploy%d-%d-", os.Getpid(), networks.Add(1))}
	n.hub = n.addNamespace(t, "hub")
	mustRun(t, "ip", "-n", n.hub, "link", "add", "eth0", "type", "bridge")
	connect(t, n.hub, hubAddr)
	return n
}

// addNamespace creates a network namespace, which is deleted when the test ends.
func (n *network) addNamespace(t *testing.T, name string) string {
	t.Helper()
	mustRun(t, "ip", "netns", "add", n.prefix+name)
	t.Cleanup(func() { mustRun(t, "ip", "netns", "del", n.prefix+name) })
	return n.prefix + name
}

// join creates a namespace with the next address.
func (n *network) join(t *testing.T, name string) (namespace, addr string) {
	t.Helper()
	namespace = n.addNamespace(t, name)
	n.pods++
	addr = fmt.Sprintf("10.244.0.%d", 10+n.pods)
	port := fmt.Sprintf("port%d", n.pods)
	mustRun(t, "ip", "link", "add", port, "netns", n.hub, "type", "veth", "peer", "name", "eth0", "netns", namespace)
	mustRun(t, "ip", "-n", n.hub, "link", "set", port, "master", "eth0", "up")
	connect(t, namespace, addr)
	return namespace, addr
}

func connect(t *testing.T, namespace, addr string) {
	t.Helper()
	mustRun(t, "ip", "-n", namespace, "addr", "add", addr+"/24", "dev", "eth0")
	mustRun(t, "ip", "-n", namespace, "link", "set", "eth0", "up")
	mustRun(t, "ip", "-n", namespace, "link", "set", "lo", "up")
}

// inNamespace calls f on a thread in a namespace: sockets that f opens belong there.
func inNamespace(namespace string, f func() error) error {
	result := make(chan error, 1)
	go func() {
		runtime.LockOSThread() // never unlocked, so that the thread exits with the goroutine
		file, err := os.Open(filepath.Join("/run/netns", namespace))
		if err != nil {
			result <- err
			return
		}
		defer file.Close()
		if err := unix.Setns(int(file.Fd()), unix.CLONE_NEWNET); err != nil {
			result <- err
			return
		}
		result <- f()
	}()
	return <-result
}

// dial connects from the hub.
func (n *network) dial(ctx context.Context, kind, addr string) (conn net.Conn, err error) {
	err = errors.Join(inNamespace(n.hub, func() error {
		conn, err = new(net.Dialer).DialContext(ctx, kind, addr)
		return err
	}))
	return conn, err
}

func mustRun(t *testing.T, argv ...string) string {
	t.Helper()
	out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %v\n%s", argv, err, out)
	}
	return string(out)
}
