package diagnosis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/auditsearch"
	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
)

func auditSearchCommand() *cli.Command {
	return &cli.Command{
		Name:      "search",
		Usage:     "Show who changed keys, access or the cluster",
		ArgsUsage: "[key]",
		Description: "Searches the audit logs of all members, and lists the changes, newest first. For a key, it finds puts and deletes,\n" +
			"also by transactions, range deletes and imports. With authentication, it requires the root role or the right audit.\n" +
			"If records may be missing, as when a member is down, it says which, and the exit code is 1.\n" +
			"Deletions by an expired or revoked lease cannot be found by key; --kind lease lists the revocations.\n" +
			"--about a user omits changes to the permissions of its roles, and a login rule's change to another user: search\n" +
			"--about the role or rule. Certificates issued with the cluster secret are not in the log: see conclave cert list.\n" +
			"A removal whose record does not name the affected users or keys, such as role delete, is listed as uncertain.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "prefix", Usage: "search all keys with this prefix"},
			&cli.StringFlag{Name: "by", Usage: "show the changes that this user made"},
			&cli.StringFlag{Name: "about", Usage: "show the changes to this user, role or login rule"},
			&cli.StringSliceFlag{Name: "kind", Usage: "show these kinds of change: " + strings.Join(auditsearch.Kinds, ", ")},
			&cli.StringFlag{Name: "since", Usage: "show the changes from this date or time, such as 2026-01-31, " + timeline.Examples},
			&cli.StringFlag{Name: "until", Usage: "show the changes up to this time, or to the end of this date"},
			&cli.BoolFlag{Name: "denied", Usage: "show denied requests instead of changes, including reads and failed logins"},
			&cli.IntFlag{Name: "limit", Usage: "show only this many of the newest records; 0 shows all"},
		},
		Action: runAuditSearch,
	}
}

func runAuditSearch(c *cli.Context) error {
	request, err := auditSearchRequest(c)
	if err != nil {
		return err
	}

	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		search := auditSearch(func(r *conclavepb.AuditSearchRequest) (*conclavepb.AuditSearchResponse, error) {
			return searchAuditPage(s, cl, r)
		})
		out := newAuditOutput(s)
		last, err := search.run(request, c.Int("limit"), out.add)
		if err != nil {
			return errors.Join(err, out.flush())
		}

		err = out.finish(last)
		session.HintLiteralKey(c, c.Args().First())
		if out.found == 0 && c.IsSet("by") {
			hintUnknownUser(s, cl, c.String("by"))
		}
		return err
	})
}

// hintUnknownUser points out a name that may be misspelled. It is not an error, because the user may have been deleted.
func hintUnknownUser(s *session.Session, cl *clientv3.Client, name string) {
	ctx, cancel := s.Timeout()
	defer cancel()

	switch list, err := cl.UserList(ctx); {
	case err != nil:
		session.PrintMessage(s.Stderr, "Note: ", fmt.Sprintf("cannot check whether user %q exists: %v", name, err))
	case !slices.Contains(list.Users, name):
		command := session.CommandLine(s.CLI.App, "user", "list")
		session.PrintMessage(s.Stderr, "Hint: ", fmt.Sprintf("user %q does not exist. Unless it was deleted, check the name with %s", name, command))
	}
}

func auditSearchRequest(c *cli.Context) (r *conclavepb.AuditSearchRequest, err error) {
	r = &conclavepb.AuditSearchRequest{User: c.String("by"), About: c.String("about"), Limit: audit.MaxFound}
	for _, flag := range []string{"by", "about"} {
		if c.IsSet(flag) && c.String(flag) == "" {
			return nil, exit.Failf(exit.BadArgs, "--%s requires a name", flag)
		}
	}

	if c.Int("limit") < 0 {
		return nil, exit.Failf(exit.BadArgs, "--limit must not be negative")
	}
	if c.Bool("denied") {
		r.Decision = string(audit.RefusedRight)
	}

	switch key := c.Args().First(); {
	case c.NArg() == 1 && c.Bool("prefix"):
		op := clientv3.OpGet(key, clientv3.WithPrefix())
		r.Key, r.RangeEnd = op.KeyBytes(), op.RangeBytes()
	case c.NArg() == 1 && key != "":
		r.Key = []byte(key)
	case c.NArg() > 0 || c.Bool("prefix"):
		return nil, exit.Failf(exit.BadArgs, "audit search takes at most one key, or --prefix and one prefix")
	}

	if r.Kinds, err = auditKinds(c); err != nil {
		return nil, err
	}
	r.Since, r.Until, err = auditPeriod(c)
	return r, err
}

func auditKinds(c *cli.Context) ([]string, error) {
	if !c.IsSet("kind") {
		if c.Bool("denied") {
			return nil, nil // reads and logins have no kind
		}
		if c.NArg() > 0 && !c.IsSet("about") {
			return []string{auditsearch.Put, auditsearch.Delete}, nil
		}
		return auditsearch.Kinds, nil
	}

	kinds := strings.Split(strings.Join(c.StringSlice("kind"), ","), ",")
	for _, kind := range kinds {
		if !slices.Contains(auditsearch.Kinds, kind) {
			return nil, exit.Failf(exit.BadArgs, "--kind %q: unknown kind; use %s", kind, strings.Join(auditsearch.Kinds, ", "))
		}
	}
	return kinds, nil
}

// auditPeriod returns the first second to search, and the one after the last. 0 means unbounded.
func auditPeriod(c *cli.Context) (since, until int64, err error) {
	if c.IsSet("since") {
		start, _, err := timeline.ParsePeriod(c.String("since"), time.Now())
		if err != nil {
			return 0, 0, exit.With(exit.BadArgs, err)
		}
		since = start.Unix()
	}

	if c.IsSet("until") {
		_, end, err := timeline.ParsePeriod(c.String("until"), time.Now())
		if err != nil {
			return 0, 0, exit.With(exit.BadArgs, err)
		}
		until = end.Unix()
		if until <= since {
			return 0, 0, exit.Failf(exit.BadArgs, "--until is before --since")
		}
	}
	return since, until, nil
}

// searchAuditPage requests one page.
func searchAuditPage(s *session.Session, cl *clientv3.Client, r *conclavepb.AuditSearchRequest) (*conclavepb.AuditSearchResponse, error) {
	ctx, cancel := context.WithTimeout(s.CLI.Context, s.CommandTimeout+auditsearch.MemberTimeout)
	defer cancel()

	page, err := conclavepb.NewAuditClient(cl.ActiveConnection()).Search(ctx, r, client.WaitForReady)
	if status.Code(err) == codes.Unimplemented {
		return nil, errors.New("the endpoint cannot search the audit logs: it is not conclave")
	}
	return page, client.StripStatus(err)
}
