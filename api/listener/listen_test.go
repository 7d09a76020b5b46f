package listener

import (
	"net"
	"net/url"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestListen_takenPort(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { _ = taken.Close() }()
	addr := taken.Addr().String()
	free := parseURLs(t, "http://127.0.0.1:0")
	for flag, cfg := range map[string]Config{
		"--listen-client-urls":      {ClientURLs: parseURLs(t, "https://"+addr)},
		"--listen-client-http-urls": {ClientURLs: free, HTTPURLs: parseURLs(t, "http://"+addr)},
		"--listen-metrics-urls":     {ClientURLs: free, MetricsURLs: parseURLs(t, "http://"+addr)},
	} {
		_, err := Listen(cfg)
		if err == nil || !strings.HasPrefix(err.Error(), flag+": ") || !strings.Contains(err.Error(), addr) || !strings.Contains(err.Error(), "already in use") {
			t.Errorf("%s: %v", flag, err)
		}
	}
}

func TestListen_samePortTwice(t *testing.T) {
	u := parseURLs(t, "http://"+testkit.Addr(t))
	_, err := Listen(Config{ClientURLs: u, MetricsURLs: u})
	if err == nil || !strings.Contains(err.Error(), "--listen-metrics-urls: ") || !strings.Contains(err.Error(), "already in use by --listen-client-urls") {
		t.Error(err)
	}
}

func TestListen_refusals(t *testing.T) {
	for raw, word := range map[string]string{
		"http://127.0.0.1": "no port", "ftp://127.0.0.1:1": "scheme", "http://192.0.2.1:2379": "not an address of this host",
	} {
		if _, err := Listen(Config{ClientURLs: parseURLs(t, raw)}); err == nil || !strings.Contains(err.Error(), word) || !strings.Contains(err.Error(), "--listen-client-urls") {
			t.Errorf("%s: %v", raw, err)
		}
	}
}

func TestFlagUsing_comparesAddresses(t *testing.T) {
	l, err := Listen(Config{ClientURLs: []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	_, port, _ := net.SplitHostPort(l.sockets[0].Addr().String())
	for ip, own := range map[string]bool{"127.0.0.1": true, "0.0.0.0": true, "127.0.0.2": false} {
		if flag := l.flagUsing(net.JoinHostPort(ip, port)); (flag != "") != own {
			t.Errorf("%s: got %q", ip, flag)
		}
	}
}
