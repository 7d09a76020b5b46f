package overload

import (
	"context"
	"crypto/tls"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

func (j *job) smallGet() []byte { return j.protocol.encode(&pb.RangeRequest{Key: []byte(smallKey)}) }

// leakConnections creates a client for each request, and closes none.
func (j *job) leakConnections(ctx context.Context) {
	const callers = 100
	runConcurrently(callers, func(int) {
		for range j.clients / callers {
			attempt, cancel := context.WithTimeout(ctx, requestTimeout)
			j.record(attempt, j.client(ctx).call(attempt, methodRange, j.smallGet()))
			cancel()
		}
	})
}

// reconnect connects all clients at once. Each is slow to finish its handshake, makes one request, and leaves.
func (j *job) reconnect(ctx context.Context) {
	runConcurrently(j.clients, func(int) {
		ctx, disconnect := context.WithCancel(ctx)
		defer disconnect()
		c := j.client(ctx)
		c.tls.VerifyConnection = func(tls.ConnectionState) error {
			wait.For(ctx, 1500*time.Millisecond)
			return nil
		}
		j.record(ctx, c.call(ctx, methodRange, j.smallGet()))
	})
}

// logIn sends the right password from clients that give up after one to three seconds, and try again.
func (j *job) logIn(ctx context.Context) {
	request := j.protocol.encode(&pb.AuthenticateRequest{Name: loadUser, Password: j.cluster.password})
	runConcurrently(j.clients, func(i int) {
		c := j.client(ctx)
		for range wait.Every(ctx, 500*time.Millisecond) {
			attempt, cancel := context.WithTimeout(ctx, time.Duration(1+i%3)*time.Second)
			j.record(attempt, c.call(attempt, methodLogin, request))
			cancel()
		}
	})
}

// renew requests short-lived certificates as fast as it can.
func (j *job) renew(ctx context.Context) {
	key, err := certificate.NewKey()
	if err != nil {
		j.cluster.t.Error(err)
		return
	}
	csr, err := certificate.NewRequest(key)
	if err != nil {
		j.cluster.t.Error(err)
		return
	}
	request := j.protocol.encode(&conclavepb.IssueRequest{Profile: "client", Cn: loadUser, Csr: csr, LifetimeSeconds: 2})
	c := j.client(ctx)
	runConcurrently(j.clients, func(int) {
		j.repeat(ctx, func() error { return c.call(ctx, methodIssue, request) })
	})
}
