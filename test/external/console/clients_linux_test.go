package console_test

import (
	"io"
	"net"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// A client that leaks connections appears with its remedy, and the cluster stays healthy.
func TestCluster_refusedClients(t *testing.T) {
	const descriptors = 512

	m := launchMembers(t, 1, "http", nil)[0]
	testkit.Must(t, unix.Prlimit(m.proc.Pid(), unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: descriptors, Max: descriptors}, nil))
	m.awaitReady()

	leaker := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	for range descriptors {
		conn, err := leaker.Dial("tcp", strings.TrimPrefix(m.url, "http://"))
		testkit.Must(t, err)
		defer conn.Close()
		io.WriteString(conn, "GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n") // the member may have closed it
	}

	p := sharedBrowser(t).open(t, m.url+"/console/")
	p.awaitText("Healthy: 1 of 1 member", "m1 closed connections for lack of file descriptors", "LimitNOFILE")
	p.awaitElementText(".clients li:first-child code", "127.0.0.2")
	p.assertNoErrors()
}
