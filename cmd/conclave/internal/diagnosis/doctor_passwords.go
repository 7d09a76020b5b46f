package diagnosis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// This file has the check for empty passwords. It cannot use the members' reports, which any user can read.

const (
	passwordCheck = "empty-passwords"
	// withoutAuthentication is the only reason for which the check does not apply.
	withoutAuthentication = "authentication is disabled"
	// passwordScanTime is added to --command-timeout, for the time that the member spends on bcrypt.
	passwordScanTime = 5 * time.Second
	// maxUncheckedNames bounds the names in one warning.
	maxUncheckedNames = 20
)

// checkPasswords queries the first serving voter. The order is fixed, because a member
// continues where its last scan stopped.
func (p *doctorTarget) checkPasswords(ctx context.Context, reports []doctor.Member) doctor.Result {
	serving := slices.DeleteFunc(slices.Clone(reports), func(m doctor.Member) bool { return !isServingVoter(m.Raft) })
	slices.SortStableFunc(serving, func(a, b doctor.Member) int { return strings.Compare(a.At, b.At) })
	switch {
	case len(serving) == 0: // other checks fail if that is a fault
		return passwordsUnchecked(doctor.Skipped, "it requires a serving voter of conclave, and a user with the role root")
	case serving[0].Raft.GetAuthDisabled():
		return passwordResult(nil, rpctypes.ErrGRPCAuthNotEnabled)
	case p.client == nil:
		return p.checkPasswordsOnHost(ctx)
	}

	return passwordResult(queryPasswords(ctx, p.client, serving[0].At))
}

// checkPasswordsOnHost queries this host's member as root, if the caller can read its keys.
func (p *doctorTarget) checkPasswordsOnHost(ctx context.Context) doctor.Result {
	s := &session.Session{CLI: p.command, Options: client.Options{DialTimeout: doctorTimeout, CommandTimeout: doctorTimeout}}
	hasAccess := !p.Elsewhere && s.UseMember(p.settings.Config) == nil && len(s.Endpoints) > 0
	if !hasAccess || !isServingVoter(raftReport(s, s.Endpoints[0]).Report) {
		return passwordsUnchecked(doctor.Skipped,
			"it requires root on the host of a serving voter with the built-in CA, or --endpoints or --context and a user with the role root")
	}
	return passwordResult(queryPasswords(ctx, s, s.Endpoints[0]))
}

func isServingVoter(r *conclavepb.RaftReport) bool {
	votes := func(s *conclavepb.RaftServer) bool { return s.GetId() == r.GetMemberId() && s.GetSuffrage() == "voter" }
	return r.GetReady() && r.GetLeader() != "" && slices.ContainsFunc(r.GetMembership().GetServers(), votes)
}

func queryPasswords(ctx context.Context, s *session.Session, endpoint string) (*conclavepb.EmptyPasswordsResponse, error) {
	cl, err := s.ConnectTo([]string{endpoint})
	if err != nil {
		return nil, err
	}
	defer cl.Close() //nolint:errcheck // no further requests

	ctx, cancel := context.WithTimeout(ctx, s.CommandTimeout+passwordScanTime)
	defer cancel()
	return conclavepb.NewAccessClient(cl.ActiveConnection()).EmptyPasswords(ctx, &conclavepb.EmptyPasswordsRequest{})
}

// passwordResult interprets a member's response. The state is "ok" only if every password was checked.
func passwordResult(resp *conclavepb.EmptyPasswordsResponse, err error) doctor.Result {
	switch cause := rpctypes.Error(err); {
	case errors.Is(cause, rpctypes.ErrAuthNotEnabled):
		return passwordsUnchecked(doctor.Skipped, withoutAuthentication)
	case errors.Is(cause, rpctypes.ErrPermissionDenied), errors.Is(cause, rpctypes.ErrUserEmpty), errors.Is(cause, rpctypes.ErrUserNotFound):
		return passwordsUnchecked(doctor.Skipped, "it requires a user with the role root")
	case err != nil:
		return passwordsUnchecked(doctor.Unknown, client.StripStatus(err).Error())
	}

	r := doctor.Result{Check: passwordCheck, Group: doctor.Clients, State: doctor.OK}
	if users := resp.GetCostly(); len(users) > 0 {
		r.State = doctor.Skipped
		r.Add(health.PasswordsCostly.New(health.Args{"users": userList(users)}))
	}
	if users := resp.GetRemaining(); len(users) > 0 {
		r.State = doctor.Skipped
		r.Add(health.PasswordsRemaining.New(health.Args{"users": userList(users)}))
	}
	for _, user := range resp.GetEmpty() {
		argument := user
		if strings.ContainsFunc(user, func(c rune) bool { return !unicode.IsPrint(c) }) {
			argument = "NAME"
		}
		r.Add(health.PasswordEmpty.New(health.Args{"user": strconv.Quote(user), "name": argument}))
	}
	return r
}

func passwordsUnchecked(state, reason string) doctor.Result {
	return doctor.Result{Check: passwordCheck, Group: doctor.Clients, State: state, Note: "not checked: " + reason}
}

func userList(users []string) string {
	var names []string
	for _, user := range users[:min(len(users), maxUncheckedNames)] {
		names = append(names, strconv.Quote(user))
	}

	list := strings.Join(names, ", ")
	if more := len(users) - len(names); more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return list
}

// withoutPasswordCheck returns the results for a support bundle. Its readers must not learn of an open account.
func withoutPasswordCheck(results []doctor.Result) []doctor.Result {
	return slices.DeleteFunc(slices.Clone(results), func(r doctor.Result) bool { return r.Check == passwordCheck })
}
