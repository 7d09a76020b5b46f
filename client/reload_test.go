package client

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

// lastConnListener is a listener that can close the connection that it accepted last.
type lastConnListener struct {
	net.Listener
	last atomic.Pointer[net.Conn]
}

func (l *lastConnListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		l.last.Store(&conn)
	}
	return conn, err
}

func TestConnect_readsTheCAFileAgain(t *testing.T) {
	var served atomic.Pointer[tls.Certificate]
	rotate := func() (caFile []byte) {
		ca := pkitest.NewCA(t, certificate.AuthorityOptions{Now: time.Now()})
		served.Store(new(pkitest.Issue(t, ca, certificate.Request{Profile: certificate.ProfileServer, CN: "m1", Hosts: []string{"127.0.0.1"}, Now: time.Now()})))
		return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Certificate().Raw})
	}

	ln, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	o := options("https://" + ln.Addr().String())
	listener := &lastConnListener{Listener: ln}
	o.TLS.Cacert = pkitest.WriteFile(t, "ca.pem", rotate())

	server := grpc.NewServer(grpc.Creds(credentials.NewTLS(&tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return served.Load(), nil },
	})))
	pb.RegisterKVServer(server, &fakeMember{})
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)

	cl, err := o.Connect()
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	get := func(when string) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		if _, err := cl.Get(ctx, "a"); err != nil {
			t.Fatalf("%s: %v", when, err)
		}
	}
	replaceCAAndDisconnect := func(content []byte) {
		t.Helper()
		if err := os.WriteFile(o.TLS.Cacert, content, 0o600); err != nil {
			t.Fatal(err)
		}
		(*listener.last.Load()).Close()
	}

	get("before the rotation")
	replaceCAAndDisconnect(rotate())
	get("after the rotation")
	replaceCAAndDisconnect([]byte("-----BEGIN"))
	get("with a half-written file")
}
