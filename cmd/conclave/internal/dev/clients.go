package dev

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/conclave-kv/conclave/internal/base/durable"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/vault"
)

const (
	devHealthPoll    = 100 * time.Millisecond
	devHealthTimeout = 2 * time.Second // timeout of one request to one member
	devStatusTimeout = time.Second
)

// awaitHealthy waits until every member answers a linearizable read. The first
// certificate for a client can be made as soon as a member holds the CAs.
func (d *dev) awaitHealthy(ctx context.Context) error {
	began := time.Now()
	ctx, cancel := context.WithTimeoutCause(ctx, d.timeout, errDevTimeout)
	defer cancel()
	ca, err := d.awaitAuthority(ctx)
	if err == nil {
		err = d.connect(ca)
	}
	if err == nil {
		err = d.awaitReads(ctx)
	}
	if err == nil {
		d.out.line("healthy", "all members serve requests over mutual TLS, after %s", time.Since(began).Round(10*time.Millisecond))
	}
	return err
}

// errDevTimeout is the cause of giving up on members that do not become healthy.
var errDevTimeout = errors.New("timed out")

// awaitAuthority waits for the client CA in any member's data directory.
func (d *dev) awaitAuthority(ctx context.Context) (*certificate.Authority, error) {
	for {
		for _, m := range d.state.Members {
			ca, err := pki.ClientAuthority(d.dir.dataPath(m.Name), vault.Keychain{Secret: d.secret})
			if err == nil {
				return ca, nil
			}
			if !errors.Is(err, pki.ErrNoMirror) {
				return nil, err
			}
		}
		if err := d.pause(ctx, nil); err != nil {
			return nil, err
		}
	}
}

// pause waits for one poll interval. It fails if a member has failed or ctx is done; after a timeout it prints each
// member's status. readErrs has each member's last read error, and is nil before the first read.
func (d *dev) pause(ctx context.Context, readErrs []error) error {
	select {
	case <-time.After(devHealthPoll):
		return nil
	case name := <-d.cluster.failed:
		return fmt.Errorf("%s is not running, so the cluster is incomplete", name)
	case <-ctx.Done():
	}
	if !errors.Is(context.Cause(ctx), errDevTimeout) {
		return ctx.Err()
	}

	for i, m := range d.state.Members {
		switch {
		case readErrs == nil:
			d.out.line(m.Name, "has no certificates yet; last log message: %s", lastMessage(d.dir.logPath(m.Name)))
		case readErrs[i] != nil:
			d.out.line(m.Name, "is not responding (%v); last log message: %s", readErrs[i], lastMessage(d.dir.logPath(m.Name)))
		default:
			d.out.line(m.Name, "is healthy")
		}
	}
	return fmt.Errorf("cluster is not healthy after %s; see the status of each member above, or increase --timeout", d.timeout)
}

// connect issues a new client certificate and makes a client for each member.
func (d *dev) connect(ca *certificate.Authority) error {
	pair, err := d.issue(ca)
	if err != nil {
		return fmt.Errorf("issue a client certificate: %w", err)
	}

	roots := x509.NewCertPool()
	roots.AddCert(ca.Certificate())
	for _, m := range d.state.Members {
		client, err := clientv3.New(clientv3.Config{
			Endpoints: []string{m.clientURL()},
			TLS:       &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots, Certificates: []tls.Certificate{pair}},
			Logger:    zap.NewNop(),
		})
		if err != nil {
			return err
		}
		d.clients = append(d.clients, client)
	}
	return nil
}

// issue generates a key and a certificate for devUser, and writes them and the CA into the directory. They are
// reissued at each start, so they never expire.
func (d *dev) issue(ca *certificate.Authority) (tls.Certificate, error) {
	var none tls.Certificate
	key, err := certificate.NewKey()
	if err != nil {
		return none, err
	}
	request, err := certificate.NewRequest(key)
	if err != nil {
		return none, err
	}

	cert, err := ca.Issue(certificate.Request{Profile: certificate.ProfileClient, CN: devUser, CSR: request, Now: time.Now()})
	if err != nil {
		return none, err
	}
	for _, m := range d.state.Members { // best effort, for "cert list": one member is enough to record it in the cluster
		if pki.Note(d.dir.dataPath(m.Name), certificate.ProfileClient, cert, nil) == nil {
			break
		}
	}

	keyPEM, err := certificate.EncodeKey(key)
	if err != nil {
		return none, err
	}

	certPEM := certificate.EncodeCertificates(cert)
	if err := durable.WriteFile(d.dir.caPath(), certificate.EncodeCertificates(ca.Certificate()), 0o600); err != nil {
		return none, err
	}
	if err := durable.WriteFile(d.dir.keyPath(), keyPEM, 0o600); err != nil {
		return none, err
	}
	if err := durable.WriteFile(d.dir.certPath(), certPEM, 0o600); err != nil {
		return none, err
	}
	return tls.X509KeyPair(certPEM, keyPEM)
}

// awaitReads polls all members until each serves a linearizable read.
func (d *dev) awaitReads(ctx context.Context) error {
	var readErrs []error
	for {
		latest := d.readAll(ctx)
		if ctx.Err() == nil || readErrs == nil {
			readErrs = latest // otherwise keep the earlier errors, which say more than a timeout
		}
		if !slices.ContainsFunc(readErrs, func(err error) bool { return err != nil }) {
			return nil
		}
		if err := d.pause(ctx, readErrs); err != nil {
			return err
		}
	}
}

// readAll reads through every member at the same time, one goroutine each.
func (d *dev) readAll(ctx context.Context) []error {
	errs := make([]error, len(d.clients))
	var wg sync.WaitGroup
	for i, client := range d.clients {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, devHealthTimeout)
			defer cancel()
			_, errs[i] = client.Get(ctx, "health")
		})
	}
	wg.Wait()
	return errs
}

// leader returns the name of the leader. It asks one member after the other until one knows.
func (d *dev) leader(ctx context.Context) (string, error) {
	var errs []error
	for i, client := range d.clients {
		name, err := leaderFrom(ctx, client, d.state.Members[i].clientURL())
		if err == nil {
			return name, nil
		}
		errs = append(errs, err)
	}
	return "", errors.Join(errs...)
}

func leaderFrom(ctx context.Context, client *clientv3.Client, url string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, devStatusTimeout)
	defer cancel()
	status, err := client.Status(ctx, url)
	if err != nil {
		return "", err
	}
	list, err := client.MemberList(ctx, clientv3.WithSerializable())
	if err != nil {
		return "", err
	}
	for _, m := range list.Members {
		if m.ID == status.Leader && m.Name != "" {
			return m.Name, nil
		}
	}
	return "", errors.New("no leader is known")
}

// stopOrder returns the members with the leader last, which avoids elections during the shutdown.
func (d *dev) stopOrder() []string {
	var order []string
	for _, m := range slices.Backward(d.state.Members) {
		order = append(order, m.Name)
	}
	if d.clients == nil {
		return order
	}
	leader, err := d.leader(context.Background())
	if err != nil {
		return order
	}
	order = slices.DeleteFunc(order, func(name string) bool { return name == leader })
	return append(order, leader)
}
