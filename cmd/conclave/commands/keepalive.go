package commands

import (
	"errors"
	"math"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client/keepalive"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/duration"
)

// releaseLease releases the lease of a lock or key after the work returned err. A failed release
// is only a warning if err is not nil, or if the work was a child process, whose exit code takes
// precedence. lost is returned if the lease was already gone. A signal aborts a release that hangs.
func releaseLease(c *cli.Context, lease *keepalive.Lease, err error, child bool, lost error) error {
	releaseSignals()
	releaseErr := lease.Release()
	switch leaseNotFound := errors.Is(releaseErr, rpctypes.ErrLeaseNotFound); {
	case err == nil && leaseNotFound:
		return lost
	case err == nil && !child:
		return releaseErr
	case releaseErr != nil && !leaseNotFound:
		session.Warn(c, releaseErr.Error())
	}
	return err
}

// withLeaseOptions connects for a command that keeps a lease alive. The command calls catchSignals
// once it has something to clean up; until then, signals terminate it immediately.
func withLeaseOptions(c *cli.Context, ttl int64, do func(*session.Session, keepalive.Options) error) error {
	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		defer releaseSignals()
		return do(s, keepalive.Options{Client: cl, TTL: ttl, Timeout: s.CommandTimeout})
	})
}

func catchSignals() <-chan os.Signal {
	c := make(chan os.Signal, 4)
	signal.Notify(c, syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT)
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signal.Notify(c, syscall.SIGHUP)
	}
	return c
}

// releaseSignals restores their default action.
func releaseSignals() { signal.Reset(syscall.SIGINT, syscall.SIGTERM, syscall.SIGQUIT, syscall.SIGHUP) }

// ttlFlag is --ttl of the commands that keep a lease.
func ttlFlag(usage string) cli.Flag {
	return &cli.StringFlag{Name: "ttl", Value: "10", Usage: usage + ", in seconds or as a duration such as 1m30s"}
}

// ttlSeconds parses --ttl, rounded up to seconds.
func ttlSeconds(c *cli.Context) (int64, error) {
	text := c.String("ttl")
	seconds, err := strconv.ParseInt(text, 10, 32)
	ok := err == nil
	if !ok {
		seconds, ok = duration.Seconds(text)
	}
	if !ok || seconds < 1 || seconds > math.MaxInt32 {
		return 0, exit.Failf(exit.BadArgs, "invalid --ttl %q: expected 1 to %d seconds, such as 10 or 10s", text, math.MaxInt32)
	}
	return seconds, nil
}
