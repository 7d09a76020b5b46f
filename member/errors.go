package member

import (
	"errors"

	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/member/membership"
	"github.com/conclave-kv/conclave/member/proposal"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

// These are the errors that a request can end with. Package api maps each to etcd's published
// gRPC error. "Unknown outcome" means that the request may or may not take effect.
var (
	// ErrNoLeader: the member knows no leader; nothing was proposed.
	ErrNoLeader = errors.New("no leader")
	// ErrLeaderChanged: leadership moved while a read was being confirmed.
	ErrLeaderChanged = errors.New("leader changed")
	// ErrStopped: the member is shutting down. Unknown outcome for writes.
	ErrStopped = proposal.ErrStopped
	// ErrTimeout: the request was not answered in time. Unknown outcome.
	ErrTimeout = proposal.ErrTimeout
	// ErrTimeoutLeaderFail: as ErrTimeout, and a leader failed meanwhile.
	ErrTimeoutLeaderFail = proposal.ErrTimeoutLeaderFail
	// ErrTimeoutConnLost: as ErrTimeout, and the connection to the leader was
	// lost meanwhile.
	ErrTimeoutConnLost = errors.New("request timed out, possibly due to connection lost")
	// ErrTimeoutApply: a read waited too long until this member had applied the entries.
	ErrTimeoutApply = errors.New("request timed out, waiting for the applied index took too long")
	// ErrRequestTooLarge: the request exceeds --max-request-bytes.
	ErrRequestTooLarge = proposal.ErrRequestTooLarge
	// ErrTooManyRequests: the bound on requests in flight is reached; nothing
	// was proposed.
	ErrTooManyRequests = proposal.ErrTooManyRequests
	// ErrNoSpace: a member's quota is reached or its disk is nearly full, and so requests that
	// add data are refused. The request has no effect.
	ErrNoSpace = fsm.ErrNoSpace
	// ErrCorruptCluster: the data of this member differ from the majority's, or a user has
	// raised a CORRUPT alarm, and so keys may not be changed. The request has no effect.
	ErrCorruptCluster = fsm.ErrCorruptCluster
	// ErrDowngradeFormat: a version is not of the form 3.6 or 3.6.0.
	ErrDowngradeFormat = errors.New("wrong downgrade target version format")
	// ErrDowngradeTarget: the version is not the one before the cluster's.
	ErrDowngradeTarget = errors.New("invalid downgrade target version")
	// ErrDowngradeInProgress: a downgrade is already in progress.
	ErrDowngradeInProgress = fsm.ErrDowngradeInProgress
	// ErrNoVersion: the cluster version is not decided yet.
	ErrNoVersion = errors.New("cluster version not found during downgrade")
	// ErrTooManyAlarms: the bound on alarms is reached.
	ErrTooManyAlarms = fsm.ErrTooManyAlarms
	// ErrMemberNotFound: no member has that id.
	ErrMemberNotFound = membership.ErrMemberNotFound
	// ErrMemberExists: another member has the id of the new one.
	ErrMemberExists = membership.ErrMemberExists
	// ErrPeerURLExists: another member has one of the peer URLs.
	ErrPeerURLExists = membership.ErrPeerURLExists
	// ErrTooManyLearners: --max-learners is reached.
	ErrTooManyLearners = membership.ErrTooManyLearners
	// ErrNotLearner: only a learner can be promoted.
	ErrNotLearner = membership.ErrNotLearner
	// ErrLearnerNotReady: the learner does not run or is too far behind.
	ErrLearnerNotReady = membership.ErrLearnerNotReady
	// ErrNotEnoughStarted: after the change too few members would have started.
	ErrNotEnoughStarted = membership.ErrNotEnoughStarted
	// ErrNameUnknown: no present or removed member has that name.
	ErrNameUnknown = membership.ErrNameUnknown
	// ErrNameDoubled: more than one member has that name.
	ErrNameDoubled = membership.ErrNameDoubled
	// ErrMemberAlive: the member that should be replaced is running.
	ErrMemberAlive = membership.ErrMemberAlive
	// ErrAdopting: the cluster is in the middle of adopting the built-in CA.
	ErrAdopting = membership.ErrAdopting
	// ErrUnhealthy: too few members have been connected for long enough.
	ErrUnhealthy = membership.ErrUnhealthy
	// ErrNotLeader: only the leader can do it, and this member does not lead.
	ErrNotLeader = membership.ErrNotLeader
	// ErrBadTransferee: the member has no vote, is unreachable, or lacks entries,
	// and so cannot take over leadership.
	ErrBadTransferee = membership.ErrBadTransferee
	// ErrTransferTimeout: leadership was not transferred in time.
	ErrTransferTimeout = membership.ErrTransferTimeout
	// ErrNotCapable: the cluster version is not decided yet, or not all members understand the
	// request.
	ErrNotCapable = errors.New("not capable")
	// ErrLevelNotReady: a member does not understand a higher feature level, or has not
	// published its own yet.
	ErrLevelNotReady = fsm.ErrLevelNotReady
	// ErrFollowing: the cluster follows another one, which takes the writes. The request
	// has no effect.
	ErrFollowing = fsm.ErrFollowing
	// ErrCopying: the cluster copies another one, and the copy is not complete yet.
	ErrCopying = fsm.ErrCopying
	// ErrNotEmpty: only an empty cluster can begin to follow another one.
	ErrNotEmpty = fsm.ErrNotEmpty
	// ErrFollowsOther: the cluster follows another cluster than the request names.
	ErrFollowsOther = fsm.ErrFollowsOther
	// ErrFollowStep: a replication step does not continue the current state.
	ErrFollowStep = fsm.ErrFollowStep
	// ErrFollowEnded: the cluster has replaced the one that it followed.
	ErrFollowEnded = fsm.ErrFollowEnded
	// ErrLeaseTooLong: a TTL is longer than a lease may have.
	ErrLeaseTooLong = errors.New("too large lease TTL")
	// ErrPasswordTooLong: a password has more than 72 bytes.
	ErrPasswordTooLong = token.ErrPasswordTooLong
	// ErrPasswordTooShort: a password has fewer bytes than --auth-min-password-length.
	ErrPasswordTooShort = errors.New("password is shorter than --auth-min-password-length allows")
	// ErrPasswordEmpty: a change of password would let anybody log in with the user's name alone.
	ErrPasswordEmpty = errors.New("the new password is empty")
	// ErrPasswordHashOnly: a request has a hash in place of the password.
	ErrPasswordHashOnly = errors.New("hashedPassword is not supported; send the password, or set the hash with conclave apply")
	// ErrLoginsSlowed: too many logins of the same user from the same address have failed.
	ErrLoginsSlowed = token.ErrSlowed
	// ErrLoginsBusy: too many passwords are being checked.
	ErrLoginsBusy = token.ErrBusy
	// ErrTooManySnapshots: the bound on snapshots that clients read at the same time is reached.
	ErrTooManySnapshots = errors.New("too many snapshots of this member are being read")
)
