package listener

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func TestCongested_beyondHalfOfTheSlots(t *testing.T) {
	cert := pkitest.Issue(t, pkitest.NewCA(t, certificate.AuthorityOptions{}), certificate.Request{Profile: certificate.ProfileClient, CN: "m1"})
	config := &tls.Config{Certificates: []tls.Certificate{cert}, NextProtos: []string{"extra"}, InsecureSkipVerify: true}
	for name, limits := range map[string]struct{ slots, descriptors int }{"few slots": {4, 1000}, "few descriptors": {1000, 32}} {
		t.Run(name, func(t *testing.T) {
			crowded := make(chan bool, 1)
			extra := &ExtraProtocol{Protocol: "extra", TLS: func() (*tls.Config, error) { return config, nil }, Serve: func(c net.Conn) {
				crowded <- Congested(c)
				_, _ = io.Copy(io.Discard, c)
			}}

			ls, err := Listen(Config{ClientURLs: parseURLs(t, "https://127.0.0.1:0")})
			must(t, err)
			m, err := New(Options{
				Listeners: ls, TLS: config, Extra: extra, Registry: prometheus.NewRegistry(), Log: zerolog.Nop(),
				HandshakeTimeout: time.Minute, MaxHandshakes: limits.slots,
			})
			must(t, err)
			m.pool = poolOf(limits.descriptors)
			m.Start()
			defer m.Close()
			defer m.StopAccepting()

			for i, want := range []bool{false, false, true} {
				must(t, tls.Client(dial(t, m.acceptors[0]), config).Handshake())
				if got := <-crowded; got != want {
					t.Errorf("connection %d: crowded is %t", i+1, got)
				}
			}
		})
	}
}
