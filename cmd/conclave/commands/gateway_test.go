package commands

import (
	"crypto/x509"
	"encoding/pem"
	"flag"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// flagContext is the context of a command with these flags and arguments.
func flagContext(t *testing.T, flags []cli.Flag, args ...string) *cli.Context {
	t.Helper()
	set := flag.NewFlagSet("", flag.ContinueOnError)
	for _, f := range flags {
		if err := f.Apply(set); err != nil {
			t.Fatal(err)
		}
	}
	if err := set.Parse(args); err != nil {
		t.Fatal(err)
	}
	app := cli.NewApp()
	return cli.NewContext(app, set, cli.NewContext(app, flag.NewFlagSet("", flag.ContinueOnError), nil))
}

func TestGRPCProxy_ignoredFlags(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"--tls-min-version TLS1.3":                         "ignoring --tls-min-version:",
		"--auto-tls --cert-file c --key-file k":            "ignoring --auto-tls:",
		"--data-dir d":                                     "ignoring --data-dir:",
		"--listen-addr :2379":                              "set --advertise-client-url",
		"--auto-tls --tls-min-version TLS1.3 --data-dir d": "",
	} {
		var log strings.Builder
		log.WriteString(warningsOf(t, "grpc-proxy start "+args))
		err := checkProxyFlags(flagContext(t, grpcProxyFlags(), strings.Fields(args)...), zerolog.New(&log))
		if err != nil || !strings.Contains(log.String(), want) || (want == "" && log.Len() > 0) {
			t.Errorf("%s: %v, %q; want %q", args, err, log.String(), want)
		}
	}
}

func TestGRPCProxy_revocationListRequiresCA(t *testing.T) {
	t.Parallel()
	_, _, err := proxyTLS(flagContext(t, grpcProxyFlags(), "--auto-tls", "--data-dir", t.TempDir(), "--client-crl-file", "crl.pem"), zerolog.Nop())
	if err == nil || !strings.Contains(err.Error(), "add --trusted-ca-file") {
		t.Error(err)
	}
}

// --trusted-ca-file applies to --endpoints too, not only to --discovery-srv (CVE-2020-15136).
func TestGatewayTLS_withoutDiscovery(t *testing.T) {
	t.Parallel()
	member := httptest.NewTLSServer(nil) // for its certificate
	member.Close()
	caFile := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: member.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}

	conf, err := gatewayTLS(flagContext(t, gatewayCommand().Subcommands[0].Flags, "--trusted-ca-file", caFile), zerolog.Nop())
	if err != nil || conf == nil {
		t.Fatalf("endpoints are not verified: %v", err)
	}
	if _, err := member.Certificate().Verify(x509.VerifyOptions{Roots: conf.RootCAs}); err != nil {
		t.Errorf("the file's CA is not trusted: %v", err)
	}
}

// The command tells systemd that a unit of Type=notify is ready.
func TestNotifySystemd(t *testing.T) {
	path := filepath.Join(testkit.SocketDir(t), "notify")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()

	t.Setenv("NOTIFY_SOCKET", path)
	if err := NotifySystemd("READY=1"); err != nil {
		t.Fatal(err)
	}

	_ = socket.SetReadDeadline(time.Now().Add(10 * time.Second))
	got := make([]byte, 100)
	if n, err := socket.Read(got); err != nil || string(got[:n]) != "READY=1" {
		t.Errorf("systemd heard %q (%v)", got[:n], err)
	}
}
