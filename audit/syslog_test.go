package audit

import (
	"net"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// listen starts a fake syslog server.
func listen(t *testing.T, path string) *net.UnixConn {
	t.Helper()
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

func receive(t *testing.T, conn *net.UnixConn) string {
	t.Helper()
	buf := make([]byte, 64<<10)
	if err := conn.SetReadDeadline(time.Now().Add(30 * time.Second)); err != nil {
		t.Fatal(err)
	}
	n, err := conn.Read(buf)
	if err != nil {
		t.Fatal(err)
	}
	return string(buf[:n])
}

// Lines are sent in the format of syslog(3), also after the server restarts. An oversized line does not block
// the others.
func TestSyslog_messages(t *testing.T) {
	path := filepath.Join(testkit.SocketDir(t), "log")
	server := listen(t, path)
	before := syslogSockets
	syslogSockets = []string{path}
	defer func() { syslogSockets = before }()

	s, err := dialSyslog()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	if n, err := s.Write([]byte("{\"seq\":1}\n{\"seq\":2}\n")); n != 20 || err != nil {
		t.Fatal(n, err)
	}
	form := regexp.MustCompile(`^<86>[A-Z][a-z]{2} [ 1-3]\d \d\d:\d\d:\d\d conclave\[\d+\]: \{"seq":\d\}$`)
	for range 2 {
		if m := receive(t, server); !form.MatchString(m) {
			t.Errorf("sent %q", m)
		}
	}

	server.Close()
	if n, err := s.Write([]byte("{\"seq\":3}\n")); n != 0 || err == nil {
		t.Errorf("write to a closed server: got %d, %v", n, err)
	}

	server = listen(t, path+"2")
	s.paths = []string{path + "2"}
	long := strings.Repeat("x", 16<<20) + "\n"
	n, err := s.Write([]byte(long + "{\"seq\":4}\n"))
	if n != len(long)+10 || err == nil || !strings.Contains(err.Error(), "too long") {
		t.Errorf("wrote %d, %v", n, err)
	}
	if m := receive(t, server); !form.MatchString(m) {
		t.Errorf("sent %q", m)
	}
}
