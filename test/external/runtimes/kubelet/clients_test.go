package kubelet

import (
	"crypto/tls"
	"crypto/x509"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/test/testproc"
)

// clientTLS returns the settings for a user, who can connect to the address of the Service or of any pod.
func (r *release) clientTLS(user string) *tls.Config {
	r.t.Helper()
	bundle := []byte(r.issue(user))
	pair, err := tls.X509KeyPair(bundle, bundle)
	if err != nil {
		r.t.Fatal(err)
	}

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(bundle)
	return &tls.Config{
		Certificates: []tls.Certificate{pair},
		// etcd's client would replace ServerName with the address, which is not in the certificate.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			options := x509.VerifyOptions{DNSName: "conclave", Roots: roots, Intermediates: x509.NewCertPool()}
			for _, issuer := range state.PeerCertificates[1:] {
				options.Intermediates.AddCert(issuer)
			}
			_, err := state.PeerCertificates[0].Verify(options)
			return err
		},
	}
}

// connect returns n of etcd's clients for the Service, with their default retries and backoff.
func (r *release) connect(n int) (clients []*clientv3.Client) {
	r.t.Helper()
	config := clientv3.Config{
		Endpoints:   []string{r.Run("kubectl get service conclave -o jsonpath=https://{.spec.clusterIP}:2379")},
		TLS:         r.clientTLS("root"),
		Logger:      zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithNoProxy()},
	}
	for range n {
		client, err := clientv3.New(config)
		if err != nil {
			r.t.Fatal(err)
		}
		r.t.Cleanup(func() { client.Close() })
		clients = append(clients, client)
	}
	return clients
}

// writeDuring makes each client write ten times a second during an action, and checks that no acknowledged write is
// lost. It returns the longest time for which any client had no write acknowledged.
func (r *release) writeDuring(clients []*clientv3.Client, action func()) (longest time.Duration) {
	r.t.Helper()
	var writers []testproc.Writer
	var lastAck []time.Time
	for _, client := range clients {
		writers = append(writers, testproc.Put(client, time.Minute))
		lastAck = append(lastAck, time.Now())
	}

	load := testproc.StartLoad(100*time.Millisecond, writers...)
	defer load.Stop()
	action()
	for i := range writers { // so that a wait that has not ended counts too
		if err := load.Write(r.t.Context(), i); err != nil {
			r.t.Fatalf("client %d cannot write afterwards: %v", i, err)
		}
	}
	load.Stop()

	writes := load.Acknowledged()
	var longestEnd time.Time
	for _, w := range writes {
		if waited := w.Ended.Sub(lastAck[w.Writer]); waited > longest {
			longest = waited
			longestEnd = w.Ended
		}
		lastAck[w.Writer] = w.Ended
	}

	failures := load.Failures()
	r.t.Logf("%d writes, %d failures, longest wait %v (until %s)",
		len(writes), len(failures), longest.Round(time.Millisecond), longestEnd.Format(time.TimeOnly))
	if len(failures) > 0 {
		r.t.Log("the first failure:", failures[0])
	}
	writes.Verify(r.t, "through the Service", clients[0])
	return longest
}
