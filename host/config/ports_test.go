package config

import (
	"net"
	"strings"
	"testing"
)

func TestBindPorts_rewritesURLs(t *testing.T) {
	cfg := NewConfig()
	cfg.Name = "a"
	cfg.ListenPeerURLs = MustParseURLs("http://127.0.0.1:0")
	cfg.AdvertisePeerURLs = MustParseURLs("http://a.example.com:0")
	cfg.ListenClientURLs = MustParseURLs("http://127.0.0.1:0,https://127.0.0.1:0,unix://socket:0")
	cfg.AdvertiseClientURLs = MustParseURLs("http://proxy.example.com:80,https://a.example.com:0")
	cfg.InitialCluster = "a=http://a.example.com:0,b=http://b.example.com:0"

	got, ports, err := cfg.BindPorts(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer ports.Close()

	text := strings.Join([]string{got.AdvertisePeerURLs.String(), got.InitialCluster, got.ListenClientURLs.String(), got.AdvertiseClientURLs.String()}, " ")
	want := strings.NewReplacer("PEER", got.ListenPeerURLs[0].Port(), "CLIENT", got.ListenClientURLs[0].Port()).Replace(
		"http://a.example.com:PEER a=http://a.example.com:PEER,b=http://b.example.com:0 " +
			"http://127.0.0.1:CLIENT,https://127.0.0.1:CLIENT,unix://socket:0 http://proxy.example.com:80,https://a.example.com:CLIENT")
	if text != want || len(ports.bound) != 2 || cfg.ListenPeerURLs[0].Port() != "0" {
		t.Errorf("%d sockets for\n%s, want\n%s", len(ports.bound), text, want)
	}

	if ln, err := net.Listen("tcp", got.ListenPeerURLs[0].Host); err == nil {
		ln.Close()
		t.Error("another listener got the port")
	}
}
