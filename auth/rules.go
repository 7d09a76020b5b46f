package auth

import (
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// who says which users may call a method at all. Root always may.
type who uint8

const (
	anybody       who = iota + 1 // also without a user
	user                         // any user that exists
	administrator                // only users with the role root
)

// A rule says who may call a method while authentication is on.
type rule struct {
	who who
	may func(a access, req any) bool // for a user other than root; nil allows every request
	// privilege lets its holders call an administrator's method, "" for none. With anyPrivilege, may decides
	// by all privileges of the user.
	privilege    string
	anyPrivilege bool
	// state means that a request is authorized on the same state that serves it: when a member reads it, or
	// applies the change. Other requests are authorized when they arrive.
	state bool
}

// by returns a check for requests of type T. It denies requests of other types.
func by[T any](may func(a access, req T) bool) func(access, any) bool {
	return func(a access, req any) bool {
		r, ok := req.(T)
		return ok && may(a, r)
	}
}

// rules has every method of every service. It has the permissions of etcd 3.7, and conclave's own
// services. Unlike in etcd, the caller must be an existing user; api/health_checks.go has the one exception.
var rules = map[string]rule{
	pb.KV_Range_FullMethodName:       {who: user, may: by(access.rangeOf), state: true},
	pb.KV_RangeStream_FullMethodName: {who: user, may: by(access.rangeOf), state: true},
	pb.KV_Put_FullMethodName:         {who: user, may: by(access.put), state: true},
	pb.KV_DeleteRange_FullMethodName: {who: user, may: by(access.deleteRange), state: true},
	pb.KV_Txn_FullMethodName:         {who: user, may: by(access.txn), state: true},
	pb.KV_Compact_FullMethodName:     {who: administrator, state: true},

	// A stream of watches: each creation is authorized, and again when permissions change.
	pb.Watch_Watch_FullMethodName: {who: user, may: by(func(a access, r *pb.WatchCreateRequest) bool {
		return a.reads(r.GetKey(), r.GetRangeEnd())
	}), state: true},

	pb.Lease_LeaseGrant_FullMethodName: {who: user, state: true},
	pb.Lease_LeaseRevoke_FullMethodName: {who: user, may: by(func(a access, r *pb.LeaseRevokeRequest) bool {
		return a.writesLease(r.GetID())
	}), state: true},
	// A stream: each renewal is authorized.
	pb.Lease_LeaseKeepAlive_FullMethodName: {who: user, may: by(func(a access, r *pb.LeaseKeepAliveRequest) bool {
		return a.writesLease(r.GetID())
	}), state: true},
	pb.Lease_LeaseTimeToLive_FullMethodName: {who: user, may: by(access.timeToLive), state: true},
	pb.Lease_LeaseLeases_FullMethodName:     {who: user, may: by(access.listLeases), state: true},

	pb.Cluster_MemberAdd_FullMethodName:     {who: administrator},
	pb.Cluster_MemberRemove_FullMethodName:  {who: administrator},
	pb.Cluster_MemberUpdate_FullMethodName:  {who: administrator},
	pb.Cluster_MemberPromote_FullMethodName: {who: administrator},
	pb.Cluster_MemberList_FullMethodName:    {who: user},

	conclavepb.Membership_Readmit_FullMethodName:    {who: administrator},
	conclavepb.Membership_Resize_FullMethodName:     {who: administrator},
	conclavepb.Membership_AcceptCopy_FullMethodName: {who: administrator},

	pb.Maintenance_Alarm_FullMethodName: {who: user, may: by(func(_ access, r *pb.AlarmRequest) bool {
		return r.GetAction() == pb.AlarmRequest_GET
	})},
	pb.Maintenance_Status_FullMethodName:     {who: user},
	pb.Maintenance_Defragment_FullMethodName: {who: administrator},
	pb.Maintenance_Hash_FullMethodName:       {who: administrator},
	pb.Maintenance_HashKV_FullMethodName:     {who: administrator},
	pb.Maintenance_Snapshot_FullMethodName:   {who: administrator, privilege: Backup},
	pb.Maintenance_MoveLeader_FullMethodName: {who: administrator},
	pb.Maintenance_Downgrade_FullMethodName:  {who: administrator},

	pb.Auth_AuthStatus_FullMethodName:           {who: anybody},
	pb.Auth_Authenticate_FullMethodName:         {who: anybody},
	pb.Auth_AuthEnable_FullMethodName:           {who: administrator, state: true},
	pb.Auth_AuthDisable_FullMethodName:          {who: administrator, state: true},
	pb.Auth_UserAdd_FullMethodName:              {who: administrator, state: true},
	pb.Auth_UserList_FullMethodName:             {who: administrator, state: true},
	pb.Auth_UserDelete_FullMethodName:           {who: administrator, state: true},
	pb.Auth_UserChangePassword_FullMethodName:   {who: administrator, state: true},
	pb.Auth_UserGrantRole_FullMethodName:        {who: administrator, state: true},
	pb.Auth_UserRevokeRole_FullMethodName:       {who: administrator, state: true},
	pb.Auth_RoleAdd_FullMethodName:              {who: administrator, state: true},
	pb.Auth_RoleList_FullMethodName:             {who: administrator, state: true},
	pb.Auth_RoleDelete_FullMethodName:           {who: administrator, state: true},
	pb.Auth_RoleGrantPermission_FullMethodName:  {who: administrator, state: true},
	pb.Auth_RoleRevokePermission_FullMethodName: {who: administrator, state: true},
	pb.Auth_UserGet_FullMethodName: {who: user, may: by(func(a access, r *pb.AuthUserGetRequest) bool {
		return r.GetName() == a.user.name
	}), state: true},
	pb.Auth_RoleGet_FullMethodName: {who: user, may: by(func(a access, r *pb.AuthRoleGetRequest) bool {
		return slices.Contains(a.user.roles, r.GetRole())
	}), state: true},

	// The keys that these read and write are authorized too, as for any other client.
	"/v3lockpb.Lock/Lock": {who: user, may: by(access.queues)},
	"/v3lockpb.Lock/Unlock": {who: user, may: by(func(a access, r interface{ GetKey() []byte }) bool {
		return a.writes(r.GetKey(), nil)
	})},
	"/v3electionpb.Election/Campaign": {who: user, may: by(access.queues)},
	"/v3electionpb.Election/Leader":   {who: user, may: by(access.observes)},
	"/v3electionpb.Election/Observe":  {who: user, may: by(access.observes)},
	// These name the leader by key and revision. The keys that they write are authorized where
	// they are written.
	"/v3electionpb.Election/Proclaim": {who: user},
	"/v3electionpb.Election/Resign":   {who: user},

	// A user who can issue any certificate can act as any user.
	conclavepb.PKI_Issue_FullMethodName:  {who: administrator, anyPrivilege: true, may: by(access.issues)},
	conclavepb.PKI_Revoke_FullMethodName: {who: administrator},
	conclavepb.PKI_List_FullMethodName:   {who: administrator},
	// The same holds for join tokens.
	conclavepb.PKI_CreateJoinToken_FullMethodName: {who: administrator},
	conclavepb.PKI_ListJoinTokens_FullMethodName:  {who: administrator},
	conclavepb.PKI_RevokeJoinToken_FullMethodName: {who: administrator},
	// And for login rules.
	conclavepb.PKI_SetLoginRule_FullMethodName:    {who: administrator},
	conclavepb.PKI_RemoveLoginRule_FullMethodName: {who: administrator},
	conclavepb.PKI_ListLoginRules_FullMethodName:  {who: administrator},
	conclavepb.PKI_ExplainLogin_FullMethodName:    {who: administrator},

	conclavepb.PKI_Trust_FullMethodName:          {who: administrator},
	conclavepb.PKI_RotateCA_FullMethodName:       {who: administrator},
	conclavepb.PKI_RetireCA_FullMethodName:       {who: administrator},
	conclavepb.PKI_RotateSecret_FullMethodName:   {who: administrator},
	conclavepb.PKI_ForgetSecret_FullMethodName:   {who: administrator},
	conclavepb.PKI_SetRecoveryKey_FullMethodName: {who: administrator},
	conclavepb.PKI_Evict_FullMethodName:          {who: administrator},

	// The response shows the addresses and users of clients.
	conclavepb.Adoption_Status_FullMethodName: {who: administrator},
	conclavepb.Adoption_Adopt_FullMethodName:  {who: administrator},

	// The lists contain serial numbers, and nothing about the holders.
	conclavepb.PKI_RevocationList_FullMethodName: {who: user},
	// The caller must have the certificate to ask about it.
	conclavepb.PKI_Verify_FullMethodName: {who: user},

	conclavepb.Debug_Raft_FullMethodName:     {who: user},
	conclavepb.Debug_Watches_FullMethodName:  {who: administrator}, // it shows keys and user names
	conclavepb.Overview_Show_FullMethodName:  {who: user},
	conclavepb.Access_Check_FullMethodName:   {who: anybody}, // reveals only the caller's own access
	conclavepb.Access_List_FullMethodName:    {who: administrator},
	conclavepb.Access_Watches_FullMethodName: {who: administrator},
	conclavepb.Access_Preview_FullMethodName: {who: administrator},
	conclavepb.Access_Apply_FullMethodName:   {who: administrator},

	conclavepb.Access_GrantRight_FullMethodName:  {who: administrator, state: true},
	conclavepb.Access_RevokeRight_FullMethodName: {who: administrator, state: true},

	conclavepb.Shares_SetLimit_FullMethodName:    {who: administrator, state: true},
	conclavepb.Shares_RemoveLimit_FullMethodName: {who: administrator, state: true},
	conclavepb.Shares_ListLimits_FullMethodName:  {who: administrator},
	// The response shows every user's activity, including keys.
	conclavepb.Shares_Usage_FullMethodName: {who: administrator},

	// The caller learns what all clients write.
	conclavepb.Relay_Serve_FullMethodName: {who: administrator},
	// The response shows how many requests each member receives.
	conclavepb.Audit_Anchors_FullMethodName: {who: administrator},
	// The response shows every user's activity, including keys.
	conclavepb.Audit_Records_FullMethodName: {who: administrator},
	conclavepb.Audit_Search_FullMethodName:  {who: administrator},

	// The response shows when revisions were written, and nothing about their keys.
	conclavepb.Timeline_Lookup_FullMethodName: {who: user},

	conclavepb.Backups_Take_FullMethodName: {who: administrator, privilege: Backup},

	conclavepb.Upgrade_Status_FullMethodName: {who: user},
	conclavepb.Upgrade_Finish_FullMethodName: {who: administrator},

	conclavepb.Follow_Status_FullMethodName: {who: administrator},
	conclavepb.Follow_Step_FullMethodName:   {who: administrator},
	conclavepb.Follow_Keys_FullMethodName:   {who: administrator},

	// Whether this process responds is not secret.
	"/grpc.health.v1.Health/Check": {who: anybody},
	"/grpc.health.v1.Health/Watch": {who: anybody},
	"/grpc.health.v1.Health/List":  {who: anybody},
}

// HasRule reports whether a method has a rule. A method without one is denied.
func HasRule(method string) bool {
	_, ok := rules[method]
	return ok
}

// OnState reports whether a method is authorized where its state is read or its change is applied.
// Other methods are authorized where the request arrives.
func OnState(method string) bool { return rules[method].state }

// OpenToAll reports whether a method may be called without an identity.
func OpenToAll(method string) bool { return rules[method].who == anybody }
