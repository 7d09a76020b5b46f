package api

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/internal/base/errcode"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/member"
)

// errTooManyRequests has the code Unknown: etcd's server never made a gRPC status of it, and
// clients recognize errors by their text alone.
var errTooManyRequests = status.Error(codes.Unknown, "etcdserver: too many requests")

// Two more errors with the code Unknown. For the first, etcd's table has a client error, which
// is not a status. For the second it has no row.
var (
	errNotEnoughStarted = status.Error(codes.Unknown, rpctypes.ErrMemberNotEnoughStarted.Error())
	errTransferTimeout  = status.Error(codes.Unknown, "etcdserver: request timed out, leader transfer took too long")
)

// errTooManySnapshots has no counterpart: etcd does not limit snapshots.
var errTooManySnapshots = status.Error(codes.ResourceExhausted, "etcdserver: too many snapshots of this member are being read; wait until one has ended, or ask another member")

// errResponseTooLarge replaces gRPC's error. That includes the length of the message, which
// conclave does not build.
var errResponseTooLarge = status.Errorf(codes.ResourceExhausted, "grpc: trying to send message larger than max (%d)", kv.MaxResponse)

// errorTable is the only translation from conclave's errors to the gRPC errors that etcd
// publishes. Clients classify errors by their exact text, and retry by code, so both are part
// of the API. A test fails if an exported error of kv or member has no row. Only conclave's own errors
// may have a detail, because the JSON gateway prints it.
var errorTable = []struct {
	err  error // matched by errors.Is
	grpc error // for the client
}{
	{member.ErrNoLeader, rpctypes.ErrGRPCNoLeader},
	{member.ErrLeaderChanged, rpctypes.ErrGRPCLeaderChanged},
	{member.ErrStopped, rpctypes.ErrGRPCStopped},
	{member.ErrTimeout, rpctypes.ErrGRPCTimeout},
	{member.ErrTimeoutLeaderFail, rpctypes.ErrGRPCTimeoutDueToLeaderFail},
	{member.ErrTimeoutConnLost, rpctypes.ErrGRPCTimeoutDueToConnectionLost},
	{member.ErrTimeoutApply, rpctypes.ErrGRPCTimeoutWaitAppliedIndex},
	{member.ErrRequestTooLarge, rpctypes.ErrGRPCRequestTooLarge},
	{member.ErrTooManyRequests, errTooManyRequests},
	{member.ErrResponseTooLarge, status.Error(codes.ResourceExhausted, "etcdserver: "+member.ErrResponseTooLarge.Error())},
	{member.ErrDeleteTooLarge, status.Error(codes.ResourceExhausted, "etcdserver: "+member.ErrDeleteTooLarge.Error())},
	{member.ErrLeaseTooLarge, status.Error(codes.ResourceExhausted, "etcdserver: "+member.ErrLeaseTooLarge.Error())},
	{member.ErrNoSpace, rpctypes.ErrGRPCNoSpace},
	{member.ErrCorruptCluster, rpctypes.ErrGRPCCorrupt},
	{member.ErrLevelNotReady, status.Error(codes.FailedPrecondition, "etcdserver: not all members have said which feature level they understand; start those that \"conclave upgrade status\" shows without one")},
	{member.ErrTooManyAlarms, status.Error(codes.ResourceExhausted, "etcdserver: "+member.ErrTooManyAlarms.Error())},
	{member.ErrDowngradeFormat, rpctypes.ErrGRPCWrongDowngradeVersionFormat},
	{member.ErrDowngradeTarget, rpctypes.ErrGRPCInvalidDowngradeTargetVersion},
	{member.ErrDowngradeInProgress, rpctypes.ErrGRPCDowngradeInProcess},
	{member.ErrNoVersion, rpctypes.ErrGRPCClusterVersionUnavailable},
	{member.ErrMemberNotFound, rpctypes.ErrGRPCMemberNotFound},
	{member.ErrNotCapable, rpctypes.ErrGRPCNotCapable},
	{member.ErrNameUnknown, status.Error(codes.NotFound, "etcdserver: "+member.ErrNameUnknown.Error())},
	{member.ErrNameDoubled, status.Error(codes.FailedPrecondition, "etcdserver: "+member.ErrNameDoubled.Error())},
	{member.ErrNoAutopilot, status.Error(codes.FailedPrecondition, "etcdserver: "+member.ErrNoAutopilot.Error())},
	{member.ErrNoRejection, status.Error(codes.FailedPrecondition, "etcdserver: "+member.ErrNoRejection.Error())},
	{member.ErrBadSize, status.Error(codes.InvalidArgument, "etcdserver: "+member.ErrBadSize.Error())},
	{member.ErrMemberAlive, status.Error(codes.FailedPrecondition, "etcdserver: "+member.ErrMemberAlive.Error())},
	{member.ErrAdopting, status.Error(codes.FailedPrecondition, "etcdserver: "+member.ErrAdopting.Error())},
	{member.ErrMemberExists, rpctypes.ErrGRPCMemberExist},
	{member.ErrPeerURLExists, rpctypes.ErrGRPCPeerURLExist},
	{member.ErrTooManyLearners, rpctypes.ErrGRPCTooManyLearners},
	{member.ErrNotLearner, rpctypes.ErrGRPCMemberNotLearner},
	{member.ErrLearnerNotReady, rpctypes.ErrGRPCLearnerNotReady},
	{member.ErrNotEnoughStarted, errNotEnoughStarted},
	{member.ErrUnhealthy, rpctypes.ErrGRPCUnhealthy},
	{member.ErrNotLeader, rpctypes.ErrGRPCNotLeader},
	{member.ErrBadTransferee, rpctypes.ErrGRPCBadLeaderTransferee},
	{member.ErrTransferTimeout, errTransferTimeout},
	{member.ErrTooManySnapshots, errTooManySnapshots},
	{member.ErrLeaseTooLong, rpctypes.ErrGRPCLeaseTTLTooLarge},
	{member.ErrFollowing, status.Error(codes.Unavailable, "etcdserver: "+member.ErrFollowing.Error())},
	{member.ErrCopying, errcode.New(problem.FollowCopying, codes.Unavailable, "etcdserver: "+member.ErrCopying.Error())},
	{member.ErrNotEmpty, errcode.New(problem.FollowNotEmpty, codes.FailedPrecondition, "etcdserver: "+member.ErrNotEmpty.Error())},
	{member.ErrFollowsOther, errcode.New(problem.FollowsOther, codes.FailedPrecondition, "etcdserver: "+member.ErrFollowsOther.Error())},
	{member.ErrFollowStep, status.Error(codes.Aborted, "etcdserver: "+member.ErrFollowStep.Error())},
	{member.ErrFollowEnded, errcode.New(problem.FollowEnded, codes.FailedPrecondition, "etcdserver: "+member.ErrFollowEnded.Error())},
	{member.ErrSnapshotDiffers, rpctypes.ErrGRPCCorrupt}, // only for a member's own backups, which no client requests

	{auth.ErrUserEmpty, rpctypes.ErrGRPCUserEmpty},
	{auth.ErrRoleEmpty, rpctypes.ErrGRPCRoleEmpty},
	{auth.ErrNameTooLong, status.Error(codes.InvalidArgument, "etcdserver: "+auth.ErrNameTooLong.Error())},
	{auth.ErrUserExists, rpctypes.ErrGRPCUserAlreadyExist},
	{auth.ErrUserNotFound, rpctypes.ErrGRPCUserNotFound},
	{auth.ErrRoleExists, rpctypes.ErrGRPCRoleAlreadyExist},
	{auth.ErrRoleNotFound, rpctypes.ErrGRPCRoleNotFound},
	{auth.ErrRoleNotGranted, rpctypes.ErrGRPCRoleNotGranted},
	{auth.ErrPermissionNotGiven, rpctypes.ErrGRPCPermissionNotGiven},
	{auth.ErrPermissionNotGranted, rpctypes.ErrGRPCPermissionNotGranted},
	{auth.ErrRightUnknown, status.Error(codes.InvalidArgument, "etcdserver: "+auth.ErrRightUnknown.Error())},
	{auth.ErrRightNeedsUpgrade, status.Error(codes.FailedPrecondition, "etcdserver: "+auth.ErrRightNeedsUpgrade.Error())},
	{auth.ErrRightNotGranted, status.Error(codes.FailedPrecondition, "etcdserver: "+auth.ErrRightNotGranted.Error())},
	{auth.ErrLimitEmpty, status.Error(codes.InvalidArgument, "etcdserver: "+auth.ErrLimitEmpty.Error())},
	{auth.ErrLimitNotFound, status.Error(codes.NotFound, "etcdserver: "+auth.ErrLimitNotFound.Error())},
	{auth.ErrTooManyLimits, status.Error(codes.ResourceExhausted, "etcdserver: "+auth.ErrTooManyLimits.Error())},
	{auth.ErrInvalidManagement, rpctypes.ErrGRPCInvalidAuthMgmt},
	{auth.ErrRootUserMissing, rpctypes.ErrGRPCRootUserNotExist},
	{auth.ErrRootRoleMissing, rpctypes.ErrGRPCRootRoleNotExist},
	{auth.ErrNotEnabled, rpctypes.ErrGRPCAuthNotEnabled},
	{auth.ErrFailed, rpctypes.ErrGRPCAuthFailed},
	{auth.ErrNoPassword, status.Error(codes.Unknown, auth.ErrNoPassword.Error())},
	{auth.ErrInvalidToken, rpctypes.ErrGRPCInvalidAuthToken},
	{auth.ErrOldRevision, rpctypes.ErrGRPCAuthOldRevision},
	{auth.ErrPermissionDenied, rpctypes.ErrGRPCPermissionDenied},
	{wanted.ErrRootCertificate, status.Error(codes.FailedPrecondition, "etcdserver: "+wanted.ErrRootCertificate.Error())},
	{wanted.ErrRootLogin, status.Error(codes.FailedPrecondition, "etcdserver: "+wanted.ErrRootLogin.Error())},
	{member.ErrPasswordTooLong, status.Error(codes.InvalidArgument, "etcdserver: "+member.ErrPasswordTooLong.Error())},
	{member.ErrPasswordTooShort, status.Error(codes.InvalidArgument, "etcdserver: "+member.ErrPasswordTooShort.Error())},
	{member.ErrPasswordEmpty, status.Error(codes.InvalidArgument, "etcdserver: "+member.ErrPasswordEmpty.Error())},
	{member.ErrPasswordHashOnly, status.Error(codes.InvalidArgument, "etcdserver: "+member.ErrPasswordHashOnly.Error())},
	{member.ErrLoginsSlowed, status.Error(codes.ResourceExhausted, "etcdserver: "+member.ErrLoginsSlowed.Error())},
	{member.ErrLoginsBusy, status.Error(codes.ResourceExhausted, "etcdserver: "+member.ErrLoginsBusy.Error())},

	{audit.ErrUnavailable, status.Error(codes.Unavailable, "etcdserver: "+audit.ErrUnavailable.Error())},
	{audit.ErrNoFile, status.Error(codes.FailedPrecondition, "etcdserver: "+audit.ErrNoFile.Error())},

	{kv.ErrCompacted, rpctypes.ErrGRPCCompacted},
	{kv.ErrFutureRevision, rpctypes.ErrGRPCFutureRev},
	{kv.ErrKeyNotFound, rpctypes.ErrGRPCKeyNotFound},
	{kv.ErrLeaseNotFound, rpctypes.ErrGRPCLeaseNotFound},
	{kv.ErrLeaseExists, rpctypes.ErrGRPCLeaseExist},
	{kv.ErrTooManyCompares, rpctypes.ErrGRPCTooManyOps},
	{kv.ErrOverBudget, errTooManyRequests}, // the member tries again, and reports that itself
	{kv.ErrTooLong, errResponseTooLarge},
	{kv.ErrNoRecord, status.Error(codes.InvalidArgument, "etcdserver: "+kv.ErrNoRecord.Error())},
	{kv.ErrNoResponse, errNoResponse},
	{kv.ErrLost, errLost},
	{kv.ErrCorrupt, rpctypes.ErrGRPCCorrupt},
	{kv.ErrIndex, rpctypes.ErrGRPCCorrupt}, // only at a start, before there are clients
	// These two travel as text in a response of the stream.
	{kv.ErrDuplicateWatch, status.Error(codes.Unknown, "mvcc: "+kv.ErrDuplicateWatch.Error())},
	{kv.ErrEmptyRange, status.Error(codes.Unknown, "mvcc: "+kv.ErrEmptyRange.Error())},
	{kv.ErrClosed, rpctypes.ErrGRPCStopped}, // only when the process ends: see read in member/read.go
}

// toGRPC translates an error of the Backend. It returns a gRPC status unchanged. A context
// error becomes Canceled or DeadlineExceeded with Go's text, as in etcd. An error without a row
// becomes Unknown with its own text.
func toGRPC(err error) error {
	if err == nil {
		return nil
	}
	if errors.As(err, new(*kv.Damage)) && !errors.Is(err, kv.ErrLost) && !errors.Is(err, kv.ErrNoResponse) {
		return errDamaged // another member can serve the request
	}

	for i := range errorTable {
		if errors.Is(err, errorTable[i].err) {
			return errorTable[i].grpc
		}
	}
	for _, c := range []error{context.Canceled, context.DeadlineExceeded} {
		if errors.Is(err, c) {
			return status.FromContextError(c).Err()
		}
	}

	if _, ok := status.FromError(err); ok {
		return err
	}
	return errcode.Status(codes.Unknown, err)
}
