package member

import (
	"errors"
	"strconv"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

func moveLeaderCommand() *cli.Command {
	return &cli.Command{
		Name:        "move-leader",
		Usage:       "Transfer leadership to another member",
		ArgsUsage:   "<memberID or name>",
		Description: "The current leader must be in --endpoints, because only the leader can transfer leadership.",
		Action:      session.Args(1, "move-leader command needs 1 argument", runMoveLeader),
	}
}

func runMoveLeader(c *cli.Context) error {
	if _, err := strconv.ParseUint(c.Args().First(), 16, 64); err != nil && cmdline.Strict(c.App) {
		return exit.Failf(exit.BadArgs, "invalid member ID %q: specify it in hexadecimal, as shown by conclave member list", c.Args().First())
	}
	s, err := session.New(c)
	if err != nil {
		return err
	}

	var unreachable error
	for _, ep := range s.Endpoints {
		moved, err := moveLeaderFrom(s, ep, c.Args().First())
		if _, ok := errors.AsType[*client.UnreachableError](err); ok {
			unreachable = err // another may lead
			continue
		}
		if err != nil || moved {
			return err
		}
	}

	if unreachable != nil {
		return unreachable
	}
	return exit.Failf(exit.BadArgs, "no leader endpoint given at %v", s.Endpoints)
}

// moveLeaderFrom transfers leadership from the member at an endpoint, if that is the leader.
func moveLeaderFrom(s *session.Session, endpoint, nameOrID string) (moved bool, err error) {
	ctx, cancel := s.Timeout()
	defer cancel()
	cl, err := s.ConnectTo([]string{endpoint})
	if err != nil {
		return false, err
	}
	defer cl.Close() //nolint:errcheck // no further requests

	status, err := cl.Status(ctx, endpoint)
	if err != nil || status.Header.GetMemberId() != status.Leader {
		return false, err
	}

	target, err := s.MemberID(ctx, cl, nameOrID)
	if err != nil {
		return false, err
	}
	resp, err := cl.MoveLeader(ctx, target)
	if err != nil {
		return false, err
	}

	if s.OnTerminal() {
		names := s.Names(cl)
		return true, session.PrintResult(s.CLI, "Leadership transferred from "+names.Of(status.Leader)+" to "+names.Of(target)+"\n", nil)
	}
	return true, s.Print.MoveLeader(status.Leader, target, resp)
}
