package fsm

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Kind is the kind of a request in a log entry. The numbers are on disk and must not change.
type Kind byte

// The kinds of requests of log format 1. Each has a row in kinds, and a case in Machine.apply or authOps.
const (
	KindPut            Kind = 1
	KindDeleteRange    Kind = 2
	KindTxn            Kind = 3
	KindCompact        Kind = 4
	KindTermOpen       Kind = 5
	KindAttributes     Kind = 6
	KindClusterVersion Kind = 7
	KindLedger         Kind = 8
	KindAlarm          Kind = 9  // by a user
	KindOwnAlarm       Kind = 10 // by a member that watches itself
	KindDowngrade      Kind = 11
	KindLeaseGrant     Kind = 12
	KindLeaseRevoke    Kind = 13
	// A leader proposes these two. KindLeaseClock has the lease clock and the leases that
	// clients renewed, KindLeaseExpire the leases that expired. Both name the leader's term,
	// because a batch may be proposed again in a later one.
	KindLeaseClock  Kind = 14
	KindLeaseExpire Kind = 15
	// KindFeatureLevel raises the level of the kinds that may be used; see LevelOf.
	KindFeatureLevel Kind = 16
	// KindAuditAnchor stores the hash of a record of a member's audit log.
	KindAuditAnchor Kind = 17
	// KindDiscovery changes the registry of discovery tokens.
	KindDiscovery Kind = 18
	// KindFollow is a step of following another cluster.
	KindFollow Kind = 19
	// KindTrust changes the certificate ledger in ways of later versions.
	KindTrust Kind = 20
	// KindCompare marks a position at which members compare their state files.
	KindCompare Kind = 21
	// KindLost marks values of which no member has a copy.
	KindLost Kind = 22
	// KindClusterSize sets the number of voters that autopilot keeps.
	KindClusterSize Kind = 23
	// KindCopy records or lifts rejections of copies of a member's data directory.
	KindCopy Kind = 24
	// KindBranch records the origin of the cluster's branch of backups.
	KindBranch Kind = 25
	// KindRejoin precedes the removal of a member, and says whether its host may join again.
	KindRejoin Kind = 26
	// KindReserved is above every level, and never in a log.
	KindReserved Kind = 255

	KindAuthEnable           Kind = 32
	KindAuthDisable          Kind = 33
	KindUserAdd              Kind = 34
	KindUserDelete           Kind = 35
	KindUserChangePassword   Kind = 36
	KindUserGrantRole        Kind = 37
	KindUserRevokeRole       Kind = 38
	KindRoleAdd              Kind = 39
	KindRoleDelete           Kind = 40
	KindRoleGrantPermission  Kind = 41
	KindRoleRevokePermission Kind = 42
	// Members propose these two: KindTokenIssue when a user logs in, and KindTokenRenew to extend the
	// tokens that are in use.
	KindTokenIssue Kind = 43
	KindTokenRenew Kind = 44
	// Privileges of a role, other than permissions on keys.
	KindRoleGrantRight  Kind = 45
	KindRoleRevokeRight Kind = 46
	// Limits on the requests of clients.
	KindLimitSet    Kind = 47
	KindLimitRemove Kind = 48
	// KindLoginRule sets or removes a login rule.
	KindLoginRule Kind = 49
)

// A kindRow holds the facts about one kind of request.
type kindRow struct {
	// level is the lowest feature level at which the kind may be proposed. A member stops at a kind that it does
	// not know, so a new kind needs a level that no release supports.
	level uint32
	// method is the gRPC method whose rule authorizes the request, both before it is proposed and when it is
	// applied. It is empty if members always propose the kind as their own request.
	method string
	// etcdName is the label of the kind in etcd's metrics. It is empty if etcd has no such request.
	etcdName string
	// followed is set if the kind changes keys, leases, users or roles. A cluster that follows another one copies
	// those, and refuses the request.
	followed bool
	// quiet is set for housekeeping, which a cluster also commits while nobody changes anything.
	quiet bool
	// data is set if the kind changes only keys and leases. Any kind that is neither data nor quiet counts as
	// one that may revoke a certificate.
	data bool
}

// The levels of the released kinds.
const (
	anyLevel = feature.FirstLevel
	served   = feature.OldestServed
)

// kinds has a row for each kind. A kind without a row cannot be proposed.
var kinds = [math.MaxUint8 + 1]kindRow{
	// Keys and leases.
	KindPut:         {level: anyLevel, method: pb.KV_Put_FullMethodName, etcdName: "Put", followed: true, data: true},
	KindDeleteRange: {level: anyLevel, method: pb.KV_DeleteRange_FullMethodName, etcdName: "DeleteRange", followed: true, data: true},
	KindTxn:         {level: anyLevel, method: pb.KV_Txn_FullMethodName, etcdName: "Txn", followed: true, data: true},
	KindCompact:     {level: anyLevel, method: pb.KV_Compact_FullMethodName, etcdName: "Compaction", followed: true, quiet: true},
	KindLeaseGrant:  {level: anyLevel, method: pb.Lease_LeaseGrant_FullMethodName, etcdName: "LeaseGrant", followed: true, data: true},
	KindLeaseRevoke: {level: anyLevel, method: pb.Lease_LeaseRevoke_FullMethodName, etcdName: "LeaseRevoke", followed: true, data: true},
	KindLeaseClock:  {level: anyLevel, followed: true, quiet: true},
	KindLeaseExpire: {level: anyLevel, followed: true, data: true},

	// Users, roles and tokens.
	KindAuthEnable:           {level: anyLevel, method: pb.Auth_AuthEnable_FullMethodName, etcdName: "AuthEnable", followed: true},
	KindAuthDisable:          {level: anyLevel, method: pb.Auth_AuthDisable_FullMethodName, etcdName: "AuthDisable", followed: true},
	KindUserAdd:              {level: anyLevel, method: pb.Auth_UserAdd_FullMethodName, etcdName: "AuthUserAdd", followed: true},
	KindUserDelete:           {level: anyLevel, method: pb.Auth_UserDelete_FullMethodName, etcdName: "AuthUserDelete", followed: true},
	KindUserChangePassword:   {level: anyLevel, method: pb.Auth_UserChangePassword_FullMethodName, etcdName: "AuthUserChangePassword", followed: true},
	KindUserGrantRole:        {level: anyLevel, method: pb.Auth_UserGrantRole_FullMethodName, etcdName: "AuthUserGrantRole", followed: true},
	KindUserRevokeRole:       {level: anyLevel, method: pb.Auth_UserRevokeRole_FullMethodName, etcdName: "AuthUserRevokeRole", followed: true},
	KindRoleAdd:              {level: anyLevel, method: pb.Auth_RoleAdd_FullMethodName, etcdName: "AuthRoleAdd", followed: true},
	KindRoleDelete:           {level: anyLevel, method: pb.Auth_RoleDelete_FullMethodName, etcdName: "AuthRoleDelete", followed: true},
	KindRoleGrantPermission:  {level: anyLevel, method: pb.Auth_RoleGrantPermission_FullMethodName, etcdName: "AuthRoleGrantPermission", followed: true},
	KindRoleRevokePermission: {level: anyLevel, method: pb.Auth_RoleRevokePermission_FullMethodName, etcdName: "AuthRoleRevokePermission", followed: true},
	KindRoleGrantRight:       {level: served, method: conclavepb.Access_GrantRight_FullMethodName, followed: true},
	KindRoleRevokeRight:      {level: served, method: conclavepb.Access_RevokeRight_FullMethodName, followed: true},
	KindLimitSet:             {level: served, method: conclavepb.Shares_SetLimit_FullMethodName, followed: true},
	KindLimitRemove:          {level: served, method: conclavepb.Shares_RemoveLimit_FullMethodName, followed: true},
	KindLoginRule:            {level: served, method: conclavepb.PKI_SetLoginRule_FullMethodName, followed: true},
	KindTokenIssue:           {level: anyLevel, etcdName: "Authenticate", quiet: true},
	KindTokenRenew:           {level: anyLevel, quiet: true},

	// The cluster and its members.
	KindTermOpen:       {level: anyLevel, quiet: true},
	KindAttributes:     {level: anyLevel, etcdName: "ClusterMemberAttrSet", quiet: true},
	KindClusterVersion: {level: anyLevel, etcdName: "ClusterVersionSet", quiet: true},
	KindFeatureLevel:   {level: anyLevel},
	KindDowngrade:      {level: anyLevel, method: pb.Maintenance_Downgrade_FullMethodName, etcdName: "DowngradeInfoSet"},
	KindAlarm:          {level: anyLevel, method: pb.Maintenance_Alarm_FullMethodName, etcdName: "Alarm"},
	KindOwnAlarm:       {level: anyLevel},
	KindClusterSize:    {level: served, quiet: true},
	KindRejoin:         {level: feature.Rejoin, quiet: true},
	KindCopy:           {level: served, quiet: true},
	KindCompare:        {level: served, quiet: true},
	KindLost:           {level: served},

	// Certificates, audit, discovery, following and backups.
	KindLedger:      {level: anyLevel},
	KindTrust:       {level: served},
	KindAuditAnchor: {level: served, quiet: true},
	KindDiscovery:   {level: served},
	KindFollow:      {level: served},
	KindBranch:      {level: served, quiet: true},
}

// LevelOf returns the lowest feature level at which a kind may be proposed. For an unknown kind, that is above
// every level.
func LevelOf(kind Kind) uint32 {
	if level := kinds[kind].level; level != 0 {
		return level
	}
	return math.MaxUint32
}

// Method returns the gRPC method whose rule authorizes the kind, or "" if it is always a member's own request.
func (k Kind) Method() string { return kinds[k].method }

// EtcdName returns the label of the kind in etcd's metrics, or "" if etcd has no such request.
func (k Kind) EtcdName() string { return kinds[k].etcdName }
