package testproc

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// URLs are the addresses of one member.
type URLs struct {
	PeerURL, ClientURL             string // what it advertises
	ListenPeerURL, ListenClientURL string // where it listens, if that differs
	MetricsURL                     string // may be empty
}

// NewURLs reserves ports on 127.0.0.1. The metrics URL is plaintext with either scheme.
func NewURLs(scheme string) (URLs, error) {
	ports, err := testkit.FindPorts(3)
	if err != nil {
		return URLs{}, err
	}
	const host = "://127.0.0.1:"
	return URLs{PeerURL: scheme + host + ports[0], ClientURL: scheme + host + ports[1], MetricsURL: "http" + host + ports[2]}, nil
}

// Flags returns a member's flags, except those by which it finds its cluster. etcd takes them too.
func (u URLs) Flags(name, dataDir string) []string {
	flags := []string{
		"--name", name, "--data-dir", dataDir,
		"--listen-peer-urls", cmp.Or(u.ListenPeerURL, u.PeerURL), "--initial-advertise-peer-urls", u.PeerURL,
		"--listen-client-urls", cmp.Or(u.ListenClientURL, u.ClientURL), "--advertise-client-urls", u.ClientURL,
	}
	if u.MetricsURL != "" {
		flags = append(flags, "--listen-metrics-urls", u.MetricsURL)
	}
	return flags
}

// InitialCluster returns the value of --initial-cluster for members of any type.
func InitialCluster[M any](members []M, entry func(M) (name, peerURL string)) string {
	var list []string
	for _, m := range members {
		name, peerURL := entry(m)
		list = append(list, name+"="+peerURL)
	}
	return strings.Join(list, ",")
}

// Get requests a path of the metrics URL. A status other than 200 is an error, but has a body too.
func (u URLs) Get(path string, timeout time.Duration) (body string, header http.Header, err error) {
	client := http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true}}
	resp, err := client.Get(u.MetricsURL + path)
	if err != nil {
		return "", nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s%s: %s: %s", u.MetricsURL, path, resp.Status, strings.Join(strings.Fields(string(text)), " "))
	}
	return string(text), resp.Header, err
}

// ClientAddr returns the host and port of the client URL.
func (u URLs) ClientAddr() string {
	_, addr, _ := strings.Cut(u.ClientURL, "://")
	return addr
}

// ReconnectQuickly lets a client connect as soon as a member listens. By default, gRPC waits for seconds.
var ReconnectQuickly = grpc.WithConnectParams(grpc.ConnectParams{
	Backoff:           backoff.Config{BaseDelay: 30 * time.Millisecond, Multiplier: 1.3, MaxDelay: 100 * time.Millisecond},
	MinConnectTimeout: 5 * time.Second,
})
