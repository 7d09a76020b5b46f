package session

import (
	"context"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
)

// AtFlag returns the flag --at, which takes a time in place of a revision.
func AtFlag(usage string) cli.Flag {
	return &cli.StringFlag{Name: "at", Usage: usage + ", such as " + timeline.Examples}
}

// At parses --at. It returns the zero time if the flag is not set.
func At(c *cli.Context) (time.Time, error) {
	switch {
	case !c.IsSet("at"):
		return time.Time{}, nil
	case c.IsSet("rev"):
		return time.Time{}, exit.Failf(exit.BadArgs, "--at and --rev cannot be set at the same time")
	}
	return ParseTime(c.String("at"))
}

// ParseTime parses a time from the command line, in the local time zone.
func ParseTime(text string) (time.Time, error) {
	at, err := timeline.Parse(text, time.Now())
	return at, exit.With(exit.BadArgs, err)
}

// ClusterRevisionAt is RevisionAt for a cluster, within --command-timeout.
func (s *Session) ClusterRevisionAt(cl *clientv3.Client, at time.Time) (int64, error) {
	ctx, cancel := s.Timeout()
	defer cancel()
	return s.RevisionAt(ctx, client.Timeline(cl), at)
}

// Revision connects to look up --at, and returns its revision. Without that flag it returns --rev.
func (s *Session) Revision() (rev int64, err error) {
	at, err := At(s.CLI)
	if at.IsZero() {
		return s.CLI.Int64("rev"), err
	}
	err = s.Do(func(cl *clientv3.Client) error {
		rev, err = s.ClusterRevisionAt(cl, at)
		return err
	})
	return rev, err
}

// RevisionAt returns the revision that was current at a time. It prints the revision and the time zone to
// standard error, so that standard output is the same as for --rev. Errors: those of timeline.Revision.
func (s *Session) RevisionAt(ctx context.Context, lookup client.Lookup, at time.Time) (int64, error) {
	resp, err := lookup(ctx, &conclavepb.LookupRequest{Time: at.Unix()})
	if err != nil {
		return 0, err
	}
	revision, err := timeline.Revision(at, resp)
	if err == nil {
		fmt.Fprintln(s.CLI.App.ErrWriter, timeline.Describe(at, resp))
	}
	return revision, err
}
