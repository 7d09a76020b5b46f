package auth

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// accessLevel says which users may call a method at all. Root always may.
type accessLevel uint8

const (
	public   accessLevel = iota + 1 // also without a user
	anyUser                         // any user that exists
	rootOnly                        // only root, unless the rule makes an exception
)

// A rule says who may call a method while authentication is on.
type rule struct {
	level accessLevel
	// privileges each let their holders make every request of the method.
	privileges []string
	// check decides about the requests of all other users but root. If it is nil, level alone decides.
	check func(a access, req any) bool
	// onState means that a request is authorized on the same state that serves it: when a member reads it, or
	// applies the change. Other requests are authorized when they arrive.
	onState bool
}

// typedCheck returns a check for requests of type T. It denies requests of other types.
func typedCheck[T any](may func(a access, req T) bool) func(access, any) bool {
	return func(a access, req any) bool {
		r, ok := req.(T)
		return ok && may(a, r)
	}
}

// rules has every method of every service. It has the permissions of etcd 3.7, and conclave's own
// services. Unlike in etcd, the caller must be an existing user; api/health_checks.go has the one exception.
var rules = map[string]rule{
	pb.KV_Range_FullMethodName:       {level: anyUser, check: typedCheck(access.canRange), onState: true},
	pb.KV_RangeStream_FullMethodName: {level: anyUser, check: typedCheck(access.canRange), onState: true},
	pb.KV_Put_FullMethodName:         {level: anyUser, check: typedCheck(access.canPut), onState: true},
	pb.KV_DeleteRange_FullMethodName: {level: anyUser, check: typedCheck(access.canDeleteRange), onState: true},
	pb.KV_Txn_FullMethodName:         {level: anyUser, check: typedCheck(access.canTxn), onState: true},
	pb.KV_Compact_FullMethodName:     {level: rootOnly, onState: true},

	// A stream of watches: each creation is authorized, and again when permissions change.
	pb.Watch_Watch_FullMethodName: {level: anyUser, check: typedCheck(func(a access, r *pb.WatchCreateRequest) bool {
		return a.canRead(r.GetKey(), r.GetRangeEnd())
	}), onState: true},

	pb.Lease_LeaseGrant_FullMethodName: {level: anyUser, onState: true},
	pb.Lease_LeaseRevoke_FullMethodName: {level: anyUser, check: typedCheck(func(a access, r *pb.LeaseRevokeRequest) bool {
		return a.canWriteLease(r.GetID())
	}), onState: true},
	// A stream: each renewal is authorized.
	pb.Lease_LeaseKeepAlive_FullMethodName: {level: anyUser, check: typedCheck(func(a access, r *pb.LeaseKeepAliveRequest) bool {
		return a.canWriteLease(r.GetID())
	}), onState: true},
	pb.Lease_LeaseTimeToLive_FullMethodName: {level: anyUser, check: typedCheck(access.canTimeToLive), onState: true},
	pb.Lease_LeaseLeases_FullMethodName:     {level: anyUser, check: typedCheck(access.canListLeases), onState: true},

	pb.Cluster_MemberAdd_FullMethodName:     {level: rootOnly},
	pb.Cluster_MemberRemove_FullMethodName:  {level: rootOnly},
	pb.Cluster_MemberUpdate_FullMethodName:  {level: rootOnly},
	pb.Cluster_MemberPromote_FullMethodName: {level: rootOnly},
	pb.Cluster_MemberList_FullMethodName:    {level: anyUser},

	conclavepb.Membership_Readmit_FullMethodName:    {level: rootOnly},
	conclavepb.Membership_Resize_FullMethodName:     {level: rootOnly},
	conclavepb.Membership_AcceptCopy_FullMethodName: {level: rootOnly},

	pb.Maintenance_Alarm_FullMethodName:      {level: anyUser, check: typedCheck(access.canUseAlarms)},
	pb.Maintenance_Status_FullMethodName:     {level: anyUser},
	pb.Maintenance_Defragment_FullMethodName: {level: rootOnly, privileges: []string{Operate}},
	pb.Maintenance_Hash_FullMethodName:       {level: rootOnly},
	pb.Maintenance_HashKV_FullMethodName:     {level: rootOnly},
	pb.Maintenance_Snapshot_FullMethodName:   {level: rootOnly, privileges: []string{Backup}},
	pb.Maintenance_MoveLeader_FullMethodName: {level: rootOnly, privileges: []string{Operate}},
	pb.Maintenance_Downgrade_FullMethodName:  {level: rootOnly},

	pb.Auth_AuthStatus_FullMethodName:           {level: public},
	pb.Auth_Authenticate_FullMethodName:         {level: public},
	pb.Auth_AuthEnable_FullMethodName:           {level: rootOnly, onState: true},
	pb.Auth_AuthDisable_FullMethodName:          {level: rootOnly, onState: true},
	pb.Auth_UserAdd_FullMethodName:              {level: rootOnly, onState: true},
	pb.Auth_UserList_FullMethodName:             {level: rootOnly, privileges: []string{Audit}, onState: true},
	pb.Auth_UserDelete_FullMethodName:           {level: rootOnly, onState: true},
	pb.Auth_UserChangePassword_FullMethodName:   {level: rootOnly, onState: true},
	pb.Auth_UserGrantRole_FullMethodName:        {level: rootOnly, onState: true},
	pb.Auth_UserRevokeRole_FullMethodName:       {level: rootOnly, onState: true},
	pb.Auth_RoleAdd_FullMethodName:              {level: rootOnly, onState: true},
	pb.Auth_RoleList_FullMethodName:             {level: rootOnly, privileges: []string{Audit}, onState: true},
	pb.Auth_RoleDelete_FullMethodName:           {level: rootOnly, onState: true},
	pb.Auth_RoleGrantPermission_FullMethodName:  {level: rootOnly, onState: true},
	pb.Auth_RoleRevokePermission_FullMethodName: {level: rootOnly, onState: true},
	pb.Auth_UserGet_FullMethodName: {level: anyUser, privileges: []string{Audit}, check: typedCheck(func(a access, r *pb.AuthUserGetRequest) bool {
		return r.GetName() == a.user.name
	}), onState: true},
	pb.Auth_RoleGet_FullMethodName: {level: anyUser, privileges: []string{Audit}, check: typedCheck(func(a access, r *pb.AuthRoleGetRequest) bool {
		return slices.Contains(a.user.roles, r.GetRole())
	}), onState: true},

	// The keys that these read and write are authorized too, as for any other client.
	"/v3lockpb.Lock/Lock": {level: anyUser, check: typedCheck(access.canAcquire)},
	"/v3lockpb.Lock/Unlock": {level: anyUser, check: typedCheck(func(a access, r interface{ GetKey() []byte }) bool {
		return a.canWrite(r.GetKey(), nil)
	})},
	"/v3electionpb.Election/Campaign": {level: anyUser, check: typedCheck(access.canAcquire)},
	"/v3electionpb.Election/Leader":   {level: anyUser, check: typedCheck(access.canObserve)},
	"/v3electionpb.Election/Observe":  {level: anyUser, check: typedCheck(access.canObserve)},
	// These name the leader by key and revision. The keys that they write are authorized where
	// they are written.
	"/v3electionpb.Election/Proclaim": {level: anyUser},
	"/v3electionpb.Election/Resign":   {level: anyUser},

	// A user who can issue any certificate can act as any user.
	conclavepb.PKI_Issue_FullMethodName:  {level: rootOnly, check: typedCheck(access.canIssue)},
	conclavepb.PKI_Revoke_FullMethodName: {level: rootOnly},
	conclavepb.PKI_List_FullMethodName:   {level: rootOnly, privileges: []string{Audit}},
	// The same holds for join tokens.
	conclavepb.PKI_CreateJoinToken_FullMethodName: {level: rootOnly},
	conclavepb.PKI_ListJoinTokens_FullMethodName:  {level: rootOnly, privileges: []string{Audit}},
	conclavepb.PKI_RevokeJoinToken_FullMethodName: {level: rootOnly},
	// And for login rules.
	conclavepb.PKI_SetLoginRule_FullMethodName:    {level: rootOnly},
	conclavepb.PKI_RemoveLoginRule_FullMethodName: {level: rootOnly},
	conclavepb.PKI_ListLoginRules_FullMethodName:  {level: rootOnly, privileges: []string{Audit}},
	conclavepb.PKI_ExplainLogin_FullMethodName:    {level: rootOnly},

	conclavepb.PKI_Trust_FullMethodName:          {level: rootOnly},
	conclavepb.PKI_RotateCA_FullMethodName:       {level: rootOnly},
	conclavepb.PKI_RetireCA_FullMethodName:       {level: rootOnly},
	conclavepb.PKI_RotateSecret_FullMethodName:   {level: rootOnly},
	conclavepb.PKI_ForgetSecret_FullMethodName:   {level: rootOnly},
	conclavepb.PKI_SetRecoveryKey_FullMethodName: {level: rootOnly},
	conclavepb.PKI_Evict_FullMethodName:          {level: rootOnly},

	// The response shows the addresses and users of clients.
	conclavepb.Adoption_Status_FullMethodName: {level: rootOnly},
	conclavepb.Adoption_Adopt_FullMethodName:  {level: rootOnly},

	// The lists contain serial numbers, and nothing about the holders.
	conclavepb.PKI_RevocationList_FullMethodName: {level: anyUser},
	// The caller must have the certificate to ask about it.
	conclavepb.PKI_Verify_FullMethodName: {level: anyUser},

	conclavepb.Debug_Raft_FullMethodName:     {level: anyUser},
	conclavepb.Debug_Watches_FullMethodName:  {level: rootOnly, privileges: []string{Operate}}, // it shows keys and user names
	conclavepb.Overview_Show_FullMethodName:  {level: anyUser},
	conclavepb.Access_Check_FullMethodName:   {level: public}, // reveals only the caller's own access
	conclavepb.Access_List_FullMethodName:    {level: rootOnly, privileges: []string{Audit}},
	conclavepb.Access_Explain_FullMethodName: {level: rootOnly, privileges: []string{Audit}},
	conclavepb.Access_Watches_FullMethodName: {level: rootOnly},
	conclavepb.Access_Preview_FullMethodName: {level: rootOnly},
	conclavepb.Access_Apply_FullMethodName:   {level: rootOnly},

	conclavepb.Access_EmptyPasswords_FullMethodName: {level: rootOnly},

	conclavepb.Access_GrantRight_FullMethodName:  {level: rootOnly, onState: true},
	conclavepb.Access_RevokeRight_FullMethodName: {level: rootOnly, onState: true},

	conclavepb.Shares_SetLimit_FullMethodName:    {level: rootOnly, onState: true},
	conclavepb.Shares_RemoveLimit_FullMethodName: {level: rootOnly, onState: true},
	conclavepb.Shares_ListLimits_FullMethodName:  {level: rootOnly, privileges: []string{Audit}},
	// The response shows every user's activity, including keys.
	conclavepb.Shares_Usage_FullMethodName: {level: rootOnly, privileges: []string{Operate}},

	// The caller learns what all clients write.
	conclavepb.Relay_Serve_FullMethodName: {level: rootOnly},
	// The response shows how many requests each member receives.
	conclavepb.Audit_Anchors_FullMethodName: {level: rootOnly, privileges: []string{Audit}},
	// The response shows every user's activity, including keys.
	conclavepb.Audit_Records_FullMethodName: {level: rootOnly, privileges: []string{Audit}},
	conclavepb.Audit_Search_FullMethodName:  {level: rootOnly, privileges: []string{Audit}},

	// The response shows when revisions were written, and nothing about their keys.
	conclavepb.Timeline_Lookup_FullMethodName: {level: anyUser},

	// The snapshot goes to the member's own --backup-to, and not to the caller.
	conclavepb.Backups_Take_FullMethodName: {level: rootOnly, privileges: []string{Backup, Operate}},

	conclavepb.Upgrade_Status_FullMethodName: {level: anyUser},
	conclavepb.Upgrade_Finish_FullMethodName: {level: rootOnly},

	conclavepb.Follow_Status_FullMethodName: {level: rootOnly},
	conclavepb.Follow_Step_FullMethodName:   {level: rootOnly},
	conclavepb.Follow_Keys_FullMethodName:   {level: rootOnly},

	// Whether this process responds is not secret.
	"/grpc.health.v1.Health/Check": {level: public},
	"/grpc.health.v1.Health/Watch": {level: public},
	"/grpc.health.v1.Health/List":  {level: public},
}

// HasRule reports whether a method has a rule. A method without one is denied.
func HasRule(method string) bool {
	_, ok := rules[method]
	return ok
}

// OnState reports whether a method is authorized where its state is read or its change is applied.
// Other methods are authorized where the request arrives.
func OnState(method string) bool { return rules[method].onState }

// OpenToAll reports whether a method may be called without an identity.
func OpenToAll(method string) bool { return rules[method].level == public }
