package deploy

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The sample rules let members reach each other, and let clients reach the client port.
func TestFirewallRoot(t *testing.T) {
	needRoot(t)
	n := newNetwork(t)
	host, addr := n.join(t, "m1")
	for _, port := range []string{"2379", "2380", "22"} {
		err := inNamespace(host, func() error {
			ln, err := net.Listen("tcp", ":"+port)
			if err == nil {
				t.Cleanup(func() { ln.Close() })
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	text, err := os.ReadFile(filepath.Join("..", "..", "..", "deploy", "firewall", "conclave.nft"))
	if err != nil {
		t.Fatal(err)
	}
	load := func(members, clients string) {
		t.Helper()
		file := filepath.Join(t.TempDir(), "rules")
		rules := strings.NewReplacer("192.0.2.1, 192.0.2.2, 192.0.2.3", members, "192.0.2.0/24", clients).Replace(string(text))
		if err := os.WriteFile(file, []byte(rules), 0o600); err != nil {
			t.Fatal(err)
		}
		mustRun(t, "ip", "netns", "exec", host, "nft", "-f", file)
	}

	reach := func(port string, want error) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		conn, err := n.dial(ctx, "tcp", addr+":"+port)
		if !errors.Is(err, want) {
			t.Errorf("port %s: %v, want %v", port, err, want)
		}
		if conn != nil {
			_ = conn.Close()
		}
	}

	refused := syscall.ECONNREFUSED
	load("192.0.2.1", "192.0.2.0/24")
	reach("2379", refused)
	reach("2380", refused)
	reach("22", nil)

	load("192.0.2.1", "10.244.0.0/24")
	reach("2379", nil)
	reach("2380", refused)

	load(hubAddr, "192.0.2.0/24")
	reach("2379", refused)
	reach("2380", nil)
}
