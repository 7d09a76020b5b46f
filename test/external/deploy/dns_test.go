package deploy

import (
	"net"
	"testing"

	"github.com/miekg/dns"
)

func serveDNS(t *testing.T, n *network, d dns.Handler) {
	t.Helper()
	var conn net.PacketConn
	err := within(n.hub, func() (err error) {
		conn, err = net.ListenPacket("udp", hubAddr+":53")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	started := make(chan struct{})
	server := &dns.Server{PacketConn: conn, Handler: d, NotifyStartedFunc: func() { close(started) }}
	ended := make(chan error, 1)
	go func() { ended <- server.ActivateAndServe() }()
	<-started
	t.Cleanup(func() {
		if err := server.Shutdown(); err != nil {
			t.Error(err)
		}
		<-ended
	})
}
