package methods

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/api/admission"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/pb/lockpb"
)

// table has every method of every service.
var table = map[string]*Method{
	pb.KV_Range_FullMethodName: {
		Effect: Read, served: Replica, servedFor: request(rangeStates), Metric: "Range",
		target: request(rangeTarget[*pb.RangeRequest]),
	},
	pb.KV_RangeStream_FullMethodName: {Effect: Read, served: Replica, target: request(rangeTarget[*pb.RangeRequest])},
	pb.KV_Put_FullMethodName:         {Effect: Put, Metric: "Put", target: request(putTarget)},
	pb.KV_DeleteRange_FullMethodName: {
		Effect: Delete, Metric: "DeleteRange",
		target: request(rangeTarget[*pb.DeleteRangeRequest]), outcome: response(deleteOutcome),
	},
	pb.KV_Txn_FullMethodName: {
		Effect: Mixed, servedFor: request(txnStates), Metric: "Txn",
		onlyReads: request(txnOnlyReads), target: request(txnTarget), outcome: response(txnOutcome),
	},
	pb.KV_Compact_FullMethodName: {Effect: Cluster, Metric: "Compaction", target: request(compactTarget)},

	pb.Watch_Watch_FullMethodName: {
		Effect: Read, served: Replica, Class: admission.LongLived, route: "/v3/watch", AuthorizesItself: true,
		target: request(watchTarget),
	},

	pb.Lease_LeaseGrant_FullMethodName: {
		Effect: Lease, Metric: "LeaseGrant",
		target: request(leaseGrantTarget), outcome: response(leaseGrantOutcome),
	},
	pb.Lease_LeaseRevoke_FullMethodName: {
		Effect: Lease, Metric: "LeaseRevoke",
		target: request(leaseTarget[*pb.LeaseRevokeRequest]),
	},
	pb.Lease_LeaseTimeToLive_FullMethodName: {Effect: Read, target: request(leaseTarget[*pb.LeaseTimeToLiveRequest])},
	pb.Lease_LeaseLeases_FullMethodName:     {Effect: Read},
	pb.Lease_LeaseKeepAlive_FullMethodName: {
		Effect: Read, Class: admission.Renewal, route: "/v3/lease/keepalive", AuthorizesItself: true,
		target: request(leaseTarget[*pb.LeaseKeepAliveRequest]),
	},

	lockpb.Lock_Lock_FullMethodName: {
		Effect: Put, Class: admission.LongLived, route: "/v3/lock/lock", Blocking: true,
		target: request(lockTarget),
	},
	lockpb.Lock_Unlock_FullMethodName: {Effect: Delete, target: request(unlockTarget)},

	lockpb.Election_Campaign_FullMethodName: {
		Effect: Put, Class: admission.LongLived, route: "/v3/election/campaign", Blocking: true,
		target: request(campaignTarget),
	},
	lockpb.Election_Proclaim_FullMethodName: {Effect: Put, target: request(leaderKeyTarget[*lockpb.ProclaimRequest])},
	lockpb.Election_Resign_FullMethodName:   {Effect: Delete, target: request(leaderKeyTarget[*lockpb.ResignRequest])},
	lockpb.Election_Leader_FullMethodName:   {Effect: Read, target: request(electionTarget)},
	lockpb.Election_Observe_FullMethodName: {
		Effect: Read, Class: admission.LongLived, route: "/v3/election/observe",
		target: request(electionTarget),
	},

	pb.Cluster_MemberAdd_FullMethodName: {
		Effect: Cluster, served: Damaged,
		target: request(memberAddTarget), outcome: response(memberAddOutcome),
	},
	pb.Cluster_MemberRemove_FullMethodName: {
		Effect: Cluster, served: Damaged,
		target: request(memberTarget[*pb.MemberRemoveRequest]),
	},
	pb.Cluster_MemberUpdate_FullMethodName: {Effect: Cluster, served: Damaged, target: request(memberUpdateTarget)},
	pb.Cluster_MemberPromote_FullMethodName: {
		Effect: Cluster, served: Damaged,
		target: request(memberTarget[*pb.MemberPromoteRequest]),
	},
	// If a replica served this, the endpoint sync of etcd's client would replace its endpoint with those of the voters.
	pb.Cluster_MemberList_FullMethodName: {Effect: Read, served: Damaged, Class: admission.Probe, route: "/v3/cluster/member/list"},

	conclavepb.Membership_Readmit_FullMethodName: {
		Effect: Cluster, served: Damaged,
		target: request(nameTarget[*conclavepb.ReadmitRequest]),
	},
	conclavepb.Membership_Resize_FullMethodName: {Effect: Cluster, served: Damaged, target: request(resizeTarget)},
	conclavepb.Membership_AcceptCopy_FullMethodName: {
		Effect: Cluster, served: Damaged,
		target: request(acceptCopyTarget),
	},

	pb.Maintenance_Status_FullMethodName:     {Effect: Read, served: Damaged | Learner, Class: admission.Probe, route: "/v3/maintenance/status"},
	pb.Maintenance_Hash_FullMethodName:       {Effect: Read, served: Damaged},
	pb.Maintenance_HashKV_FullMethodName:     {Effect: Read, served: Damaged | Replica},
	pb.Maintenance_Snapshot_FullMethodName:   {Effect: Read, served: Learner},
	pb.Maintenance_Defragment_FullMethodName: {Effect: Cluster, served: Damaged | Replica},
	pb.Maintenance_MoveLeader_FullMethodName: {Effect: Cluster, served: Damaged, target: request(moveLeaderTarget)},
	pb.Maintenance_Alarm_FullMethodName: {
		Effect: Cluster, served: Damaged, servedFor: request(alarmStates), Metric: "Alarm",
		onlyReads: request(listsAlarms), target: request(alarmTarget),
	},
	pb.Maintenance_Downgrade_FullMethodName: {
		Effect: Cluster, served: Damaged, Metric: "DowngradeInfoSet",
		onlyReads: request(validatesDowngrade), target: request(downgradeTarget),
	},

	// A client of a replica may have no other endpoint to log in at.
	pb.Auth_Authenticate_FullMethodName: {Effect: Session, served: Damaged | Replica, Metric: "Authenticate"},
	pb.Auth_AuthStatus_FullMethodName:   {Effect: Read, served: Damaged, Metric: "AuthStatus"},
	pb.Auth_AuthEnable_FullMethodName:   {Effect: Access, served: Damaged, Metric: "AuthEnable"},
	pb.Auth_AuthDisable_FullMethodName:  {Effect: Access, served: Damaged, Metric: "AuthDisable"},

	pb.Auth_UserList_FullMethodName: {Effect: Read, served: Damaged, Listing: true, Metric: "AuthUserList"},
	pb.Auth_UserGet_FullMethodName: {
		Effect: Read, served: Damaged, Metric: "AuthUserGet",
		target: request(nameTarget[*pb.AuthUserGetRequest]),
	},
	pb.Auth_UserAdd_FullMethodName: {
		Effect: Access, served: Damaged, Metric: "AuthUserAdd",
		target: request(nameTarget[*pb.AuthUserAddRequest]),
	},
	pb.Auth_UserDelete_FullMethodName: {
		Effect: Access, served: Damaged, Metric: "AuthUserDelete",
		target: request(nameTarget[*pb.AuthUserDeleteRequest]),
	},
	pb.Auth_UserChangePassword_FullMethodName: {
		Effect: Access, served: Damaged, Metric: "AuthUserChangePassword",
		target: request(nameTarget[*pb.AuthUserChangePasswordRequest]),
	},
	pb.Auth_UserGrantRole_FullMethodName: {
		Effect: Access, served: Damaged, Metric: "AuthUserGrantRole",
		target: request(grantRoleTarget),
	},
	pb.Auth_UserRevokeRole_FullMethodName: {
		Effect: Access, served: Damaged, Metric: "AuthUserRevokeRole",
		target: request(revokeRoleTarget),
	},

	pb.Auth_RoleList_FullMethodName: {Effect: Read, served: Damaged, Listing: true, Metric: "AuthRoleList"},
	pb.Auth_RoleGet_FullMethodName: {
		Effect: Read, served: Damaged, Listing: true, Metric: "AuthRoleGet",
		target: request(roleTarget[*pb.AuthRoleGetRequest]),
	},
	pb.Auth_RoleAdd_FullMethodName: {
		Effect: Access, served: Damaged, Metric: "AuthRoleAdd",
		target: request(roleAddTarget),
	},
	pb.Auth_RoleDelete_FullMethodName: {
		Effect: Access, served: Damaged, Metric: "AuthRoleDelete",
		target: request(roleTarget[*pb.AuthRoleDeleteRequest]),
	},
	pb.Auth_RoleGrantPermission_FullMethodName: {
		Effect: Access, served: Damaged, Metric: "AuthRoleGrantPermission",
		target: request(grantPermissionTarget),
	},
	pb.Auth_RoleRevokePermission_FullMethodName: {
		Effect: Access, served: Damaged, Metric: "AuthRoleRevokePermission",
		target: request(revokePermissionTarget),
	},

	conclavepb.Access_Check_FullMethodName:          {Effect: Read, served: Damaged},
	conclavepb.Access_List_FullMethodName:           {Effect: Read, served: Damaged, Listing: true},
	conclavepb.Access_Watches_FullMethodName:        {Effect: Read, served: Damaged, Listing: true},
	conclavepb.Access_Explain_FullMethodName:        {Effect: Read, served: Damaged},
	conclavepb.Access_Preview_FullMethodName:        {Effect: Read, served: Damaged},
	conclavepb.Access_EmptyPasswords_FullMethodName: {Effect: Read, served: Damaged},
	conclavepb.Access_GrantRight_FullMethodName:     {Effect: Access, served: Damaged, target: request(grantRightTarget)},
	conclavepb.Access_RevokeRight_FullMethodName: {
		Effect: Access, served: Damaged,
		target: request(revokeRightTarget),
	},
	conclavepb.Access_Apply_FullMethodName: {
		Effect: Access, served: Damaged, Previews: true,
		onlyReads: request((*conclavepb.AccessApplyRequest).GetDryRun), target: request(applyTarget),
	},

	conclavepb.Shares_SetLimit_FullMethodName: {Effect: Access, served: Damaged, target: request(setLimitTarget)},
	conclavepb.Shares_RemoveLimit_FullMethodName: {
		Effect: Access, served: Damaged,
		target: request(removeLimitTarget),
	},
	conclavepb.Shares_ListLimits_FullMethodName: {Effect: Read, served: Damaged},
	conclavepb.Shares_Usage_FullMethodName:      {Effect: Read, served: Damaged | Learner},

	conclavepb.PKI_List_FullMethodName:           {Effect: Read, served: Damaged, Listing: true},
	conclavepb.PKI_RevocationList_FullMethodName: {Effect: Read, served: Damaged, Listing: true},
	conclavepb.PKI_Verify_FullMethodName:         {Effect: Read, served: Damaged},
	conclavepb.PKI_Issue_FullMethodName:          {Effect: Access, served: Damaged, target: request(issueTarget)},
	conclavepb.PKI_Revoke_FullMethodName: {
		Effect: Access, served: Damaged,
		target: request(revokeTarget), outcome: response(revokeOutcome),
	},

	conclavepb.PKI_ListJoinTokens_FullMethodName: {Effect: Read, served: Damaged},
	conclavepb.PKI_CreateJoinToken_FullMethodName: {
		Effect: Access, served: Damaged,
		target: request(createJoinTokenTarget),
	},
	conclavepb.PKI_RevokeJoinToken_FullMethodName: {
		Effect: Access, served: Damaged,
		target: request(revokeJoinTokenTarget), outcome: response(revokeJoinTokenOutcome),
	},

	conclavepb.PKI_ListLoginRules_FullMethodName: {Effect: Read, served: Damaged},
	conclavepb.PKI_ExplainLogin_FullMethodName:   {Effect: Read, served: Damaged},
	conclavepb.PKI_SetLoginRule_FullMethodName:   {Effect: Access, served: Damaged, target: request(loginRuleTarget)},
	conclavepb.PKI_RemoveLoginRule_FullMethodName: {
		Effect: Access, served: Damaged,
		target: request(nameTarget[*conclavepb.RemoveLoginRuleRequest]),
	},

	conclavepb.PKI_Trust_FullMethodName:        {Effect: Read, served: Damaged, Listing: true},
	conclavepb.PKI_RotateSecret_FullMethodName: {Effect: Access, served: Damaged},
	conclavepb.PKI_ForgetSecret_FullMethodName: {Effect: Access, served: Damaged},
	conclavepb.PKI_SetRecoveryKey_FullMethodName: {
		Effect: Access, served: Damaged,
		target: request(recoveryKeyTarget),
	},
	conclavepb.PKI_RotateCA_FullMethodName: {Effect: Access, served: Damaged, target: request(rotateCATarget)},
	conclavepb.PKI_RetireCA_FullMethodName: {
		Effect: Access, served: Damaged, Previews: true,
		target: request(retireCATarget), outcome: response(retireCAOutcome),
	},
	conclavepb.PKI_Evict_FullMethodName: {
		Effect: Cluster, served: Damaged, Previews: true,
		target: request(evictTarget), outcome: response(evictOutcome),
	},

	conclavepb.Adoption_Status_FullMethodName: {Effect: Read, served: Damaged | Learner},
	conclavepb.Adoption_Adopt_FullMethodName:  {Effect: Access, served: Damaged},

	conclavepb.Audit_Anchors_FullMethodName: {Effect: Read, served: Damaged, target: request(anchorsTarget)},
	conclavepb.Audit_Records_FullMethodName: {
		Effect: Read, served: Damaged, Listing: true,
		target: request(recordsTarget),
	},
	conclavepb.Audit_Search_FullMethodName: {
		Effect: Read, served: Damaged, Listing: true,
		target: request(searchTarget),
	},

	conclavepb.Debug_Raft_FullMethodName:      {Effect: Read, served: Starting | Damaged | Learner, Class: admission.Probe},
	conclavepb.Debug_Watches_FullMethodName:   {Effect: Read, served: Damaged | Learner, Listing: true},
	conclavepb.Overview_Show_FullMethodName:   {Effect: Read, served: Damaged | Learner},
	conclavepb.Timeline_Lookup_FullMethodName: {Effect: Read, served: Damaged | Replica},

	conclavepb.Backups_Take_FullMethodName:   {Effect: Cluster, served: Damaged},
	conclavepb.Upgrade_Status_FullMethodName: {Effect: Read, served: Damaged},
	conclavepb.Upgrade_Finish_FullMethodName: {Effect: Cluster, served: Damaged},

	conclavepb.Follow_Status_FullMethodName: {Effect: Read, served: Damaged},
	conclavepb.Follow_Keys_FullMethodName:   {Effect: Read, served: Damaged},
	conclavepb.Follow_Step_FullMethodName: {
		Effect: Cluster, served: Damaged,
		onlyReads: request(feedsWrites), target: request(followTarget),
	},
	conclavepb.Relay_Serve_FullMethodName: {Effect: Session, served: Damaged, AuthorizesItself: true},

	"/grpc.health.v1.Health/Check": {Effect: Read, served: Damaged | Replica, Class: admission.Probe},
	"/grpc.health.v1.Health/Watch": {Effect: Read, served: Damaged | Replica, Class: admission.LongLived},
	"/grpc.health.v1.Health/List":  {Effect: Read, served: Damaged},
}

func rangeStates(r *pb.RangeRequest) States {
	if r.GetSerializable() {
		return Learner
	}
	return 0
}

func txnStates(r *pb.TxnRequest) States {
	if OnlyRanges(r) {
		return Replica
	}
	return 0
}

// alarmStates lets `endpoint health`, which lists the alarms, check a replica.
func alarmStates(r *pb.AlarmRequest) States {
	if listsAlarms(r) {
		return Replica
	}
	return 0
}

func txnOnlyReads(r *pb.TxnRequest) bool { return !TxnWrites(r) }

func listsAlarms(r *pb.AlarmRequest) bool { return r.GetAction() == pb.AlarmRequest_GET }

func validatesDowngrade(r *pb.DowngradeRequest) bool {
	return r.GetAction() == pb.DowngradeRequest_VALIDATE
}

// feedsWrites reports whether a step copies clients' writes, which are recorded where the clients sent them.
func feedsWrites(r *conclavepb.FollowStep) bool { return r.GetFeed() != nil }
