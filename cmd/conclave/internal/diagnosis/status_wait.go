package diagnosis

import (
	"errors"
	"io/fs"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// waitInterval is the pause between two queries of --wait. It is longer than the time for which a member caches its
// overview, so that two queries never return the same observation.
const waitInterval = time.Second

// A statusAttempt is one query of --wait.
type statusAttempt struct {
	members *connections // closed
	status  *conclavepb.ClusterStatus
	refused bool // the members do not accept this client
}

// waitForVoters is status --wait. It lets a query finish after the timeout, so that there is a status to print.
func waitForVoters(c *cli.Context) error {
	timeout := c.Duration("wait")
	deadline := time.Now().Add(timeout)

	var rollout doctor.Rollout
	var previous statusAttempt
	for s, err := session.New(c); ; s, err = s.Reopen() {
		attempt, err := attemptStatus(s, err)
		if err != nil {
			return unknownHealth(err)
		}

		awaited, done := rollout.Observe(attempt.status, attempt.members.overview.Load())
		switch {
		case done:
			return reportStatus(attempt.members, attempt.status)
		case attempt.refused && previous.refused: // a single refusal may come from a member that is starting
			return attempt.fail(exit.Failf(exitCodes[doctor.Unknown], "stopped waiting, because this client cannot connect or log in with its settings"))
		case len(awaited) > 0 && time.Now().After(deadline):
			return attempt.fail(exit.Failf(exit.Failed, "timed out after %v, waiting for %s", timeout, strings.Join(awaited, ", ")))
		}

		previous = attempt
		if !wait.For(c.Context, waitInterval) {
			return unknownHealth(c.Context.Err())
		}
	}
}

// attemptStatus queries the cluster of a session that was opened with openErr. It returns only the errors
// that waiting cannot cure. The others become the status.
func attemptStatus(s *session.Session, openErr error) (statusAttempt, error) {
	if s == nil || exit.Code(openErr) == exit.BadArgs {
		return statusAttempt{}, openErr
	}
	if openErr == nil {
		openErr = s.UseLocalMember()
		if openErr != nil && (errors.Is(openErr, fs.ErrPermission) || s.LocalDenial() != nil) {
			return statusAttempt{}, openErr
		}
	}

	members := statusConnections(s)
	defer members.close()
	if openErr != nil {
		return statusAttempt{members: members, status: doctor.Unobserved(openErr.Error())}, nil
	}

	status, err := hostStatus(s.CLI.Context, members)
	if err != nil {
		return statusAttempt{}, err
	}

	// A minority may have missed a change of the CAs or the users.
	byMajority := len(status.GetMembers()) == 0 && int(members.refusals.Load()) > len(s.Endpoints)/2
	needsSudo := statusDenial(members, status) != nil && session.RequiresTLS(s.Endpoints[0])
	return statusAttempt{members: members, status: status, refused: byMajority || needsSudo}, nil
}

// fail prints the status, and returns err.
func (a statusAttempt) fail(err error) error {
	if printErr := reportStatus(a.members, a.status); printErr != nil {
		return printErr
	}
	return err
}

// isRefusal reports whether an endpoint failed because of this client's settings or credentials.
func isRefusal(err error) bool {
	if u, ok := errors.AsType[*client.UnreachableError](err); ok {
		return u.Permanent
	}
	return isDenied(err) || errors.Is(err, rpctypes.ErrAuthFailed)
}
