package overload

import (
	"context"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// job is one load against one member, for one round.
type job struct {
	load
	cluster  *cluster
	member   int
	tally    *tally
	token    string // for etcd's JSON gateway
	revision int64  // of the first write of the load's preparation
}

// setUp does what the job needs before the members are overloaded.
func (j *job) setUp() error {
	c := j.cluster
	if j.prepare != nil {
		if err := j.prepare(j); err != nil {
			return err
		}
	}
	if !c.Etcd || j.protocol == overGRPC {
		return nil
	}
	return c.retry(func(ctx context.Context) error {
		resp, err := c.admins[j.member].Authenticate(ctx, loadUser, c.password)
		if err == nil {
			j.token = resp.Token
		}
		return err
	})
}

// client returns a new client of loadUser that uses the load's protocol.
func (j *job) client(ctx context.Context) *client {
	if j.token == "" {
		return j.clientOf(ctx, loadUser, j.protocol)
	}
	c := j.clientOf(ctx, "", j.protocol)
	c.token = j.token
	return c
}

func (j *job) clientOf(ctx context.Context, user string, p protocol) *client {
	return newClient(ctx, p, j.cluster.Members[j.member].ClientURL, j.cluster.users[user])
}

// record counts an outcome, unless the client itself gave up.
func (j *job) record(ctx context.Context, err error) {
	if err == nil || ctx.Err() == nil {
		j.tally.add(err)
	}
}

// repeat runs and records an operation until ctx is done.
func (j *job) repeat(ctx context.Context, operation func() error) {
	for ctx.Err() == nil {
		err := operation()
		j.record(ctx, err)
		if err != nil {
			wait.For(ctx, 250*time.Millisecond)
		}
	}
}

// runConcurrently runs n goroutines, and waits for them.
func runConcurrently(n int, f func(i int)) {
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() { f(i) })
	}
	running.Wait()
}
