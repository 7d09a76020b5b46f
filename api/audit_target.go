package api

import (
	"crypto/x509"
	"encoding/hex"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/pb/lockpb"
)

// readOnlyMethods are the methods that change nothing. All others are recorded as writes: if a new method is
// missing here, the log gets too many records, not too few.
var readOnlyMethods = map[string]bool{
	pb.KV_Range_FullMethodName: true, pb.KV_RangeStream_FullMethodName: true, pb.Watch_Watch_FullMethodName: true,
	pb.Lease_LeaseKeepAlive_FullMethodName: true, pb.Lease_LeaseTimeToLive_FullMethodName: true, pb.Lease_LeaseLeases_FullMethodName: true,
	pb.Cluster_MemberList_FullMethodName: true,
	pb.Maintenance_Status_FullMethodName: true, pb.Maintenance_Hash_FullMethodName: true, pb.Maintenance_HashKV_FullMethodName: true,
	pb.Maintenance_Snapshot_FullMethodName: true,
	pb.Auth_AuthStatus_FullMethodName:      true, pb.Auth_UserGet_FullMethodName: true, pb.Auth_UserList_FullMethodName: true,
	pb.Auth_RoleGet_FullMethodName: true, pb.Auth_RoleList_FullMethodName: true,
	lockpb.Election_Leader_FullMethodName: true, lockpb.Election_Observe_FullMethodName: true,
	conclavepb.Debug_Raft_FullMethodName: true, conclavepb.Debug_Watches_FullMethodName: true, conclavepb.Audit_Anchors_FullMethodName: true, conclavepb.Audit_Records_FullMethodName: true, conclavepb.Upgrade_Status_FullMethodName: true,
	conclavepb.Overview_Show_FullMethodName: true, conclavepb.Timeline_Lookup_FullMethodName: true, conclavepb.Access_Preview_FullMethodName: true,
	conclavepb.Shares_ListLimits_FullMethodName: true, conclavepb.Shares_Usage_FullMethodName: true, conclavepb.Audit_Search_FullMethodName: true,
	conclavepb.Follow_Status_FullMethodName: true, conclavepb.Follow_Keys_FullMethodName: true, conclavepb.Adoption_Status_FullMethodName: true,
	conclavepb.PKI_List_FullMethodName: true, conclavepb.PKI_RevocationList_FullMethodName: true, conclavepb.PKI_Verify_FullMethodName: true,
	conclavepb.PKI_ListJoinTokens_FullMethodName: true, conclavepb.PKI_ListLoginRules_FullMethodName: true, conclavepb.PKI_ExplainLogin_FullMethodName: true,
	conclavepb.Access_Check_FullMethodName: true, conclavepb.Access_List_FullMethodName: true, conclavepb.Access_Watches_FullMethodName: true, conclavepb.PKI_Trust_FullMethodName: true, conclavepb.Access_EmptyPasswords_FullMethodName: true,
	grpc_health_v1.Health_Check_FullMethodName: true, grpc_health_v1.Health_Watch_FullMethodName: true, grpc_health_v1.Health_List_FullMethodName: true,
}

// auditLevel returns the least level that records a request when it is allowed.
func auditLevel(method string, req any) audit.Level {
	readOnly := readOnlyMethods[method]
	switch r := req.(type) {
	case *pb.TxnRequest:
		readOnly = !txnWrites(r)
	case *pb.AlarmRequest:
		readOnly = r.GetAction() == pb.AlarmRequest_GET
	case *pb.DowngradeRequest:
		readOnly = r.GetAction() == pb.DowngradeRequest_VALIDATE
	case *conclavepb.FollowStep:
		readOnly = r.GetFeed() != nil // clients' writes there are recorded where the clients sent them
	case *conclavepb.AccessApplyRequest:
		readOnly = r.GetDryRun()
	}
	if readOnly {
		return audit.All
	}
	return audit.Writes
}

// txnWrites reports whether a transaction may change a key.
func txnWrites(r *pb.TxnRequest) bool {
	return anyOp(r, func(op *pb.RequestOp) bool {
		switch o := op.GetRequest().(type) {
		case *pb.RequestOp_RequestPut, *pb.RequestOp_RequestDeleteRange:
			return true
		case *pb.RequestOp_RequestTxn:
			return txnWrites(o.RequestTxn)
		}
		return false
	})
}

// targetOf returns the keys and names that a request is about. It never returns a value, a password
// or a token.
func targetOf(req any) audit.Target {
	switch r := req.(type) {
	case *pb.PutRequest:
		t := audit.Target{Key: r.GetKey()}
		if r.GetLease() != 0 {
			t.Facts = facts("lease", r.GetLease())
		}
		return t
	case *pb.RangeRequest:
		return audit.Target{Key: r.GetKey(), End: r.GetRangeEnd()}
	case *pb.DeleteRangeRequest:
		return audit.Target{Key: r.GetKey(), End: r.GetRangeEnd()}
	case *pb.TxnRequest:
		var t audit.Target
		listOps(&t, r, "")
		if t.Left > 0 {
			t.Facts = []audit.Fact{{Name: "more_writes", Value: countWrites(r) - listedWrites(t.Ops)}}
		}
		return t
	case *pb.CompactionRequest:
		return audit.Target{Facts: facts("compact_revision", r.GetRevision())}
	case *pb.WatchCreateRequest:
		return audit.Target{Key: r.GetKey(), End: r.GetRangeEnd(), Facts: facts("start_revision", r.GetStartRevision())}
	case *pb.LeaseGrantRequest:
		return audit.Target{Facts: facts("lease", r.GetID(), "ttl", r.GetTTL())}
	case interface{ GetID() int64 }: // of leases
		return audit.Target{Facts: facts("lease", r.GetID())}
	case *lockpb.LockRequest:
		return audit.Target{Key: r.GetName(), Facts: facts("lease", r.GetLease())}
	case *lockpb.UnlockRequest:
		return audit.Target{Key: r.GetKey()}
	case *lockpb.CampaignRequest:
		return audit.Target{Key: r.GetName(), Facts: facts("lease", r.GetLease())}
	case interface{ GetLeader() *lockpb.LeaderKey }: // of elections
		return audit.Target{Key: r.GetLeader().GetKey(), Facts: facts("lease", r.GetLeader().GetLease())}
	case *lockpb.LeaderRequest:
		return audit.Target{Key: r.GetName()}
	case *conclavepb.Limit:
		return audit.Target{Facts: facts("limit", r.GetSubject().Text(), "reads", int64(r.GetReads()), "writes", int64(r.GetWrites()), "bytes", int64(r.GetBytes()))}
	case *conclavepb.RemoveLimitRequest:
		return audit.Target{Facts: facts("limit", r.GetSubject().Text())}
	case *conclavepb.IssueRequest:
		return audit.Target{Facts: facts("profile", r.GetProfile(), "cn", r.GetCn(), "hosts", r.GetHosts())}
	case *conclavepb.RotateCARequest:
		if ca, err := x509.ParseCertificate(r.GetClientCa().GetCertificate()); err == nil {
			return audit.Target{Facts: facts("cn", ca.Subject.CommonName)}
		}
	case *conclavepb.RevokeRequest:
		serial, holder := revokedCertificate(r)
		return audit.Target{Facts: facts("serial", serial, "holder", holder, "cn", r.GetUser(), "member", hexOrNone(r.GetMember()))}
	case *conclavepb.CreateJoinTokenRequest:
		return audit.Target{Facts: facts("cn", r.GetUser(), "name", r.GetMember(), "peer_urls", r.GetPeerUrls())}
	case *conclavepb.SetLoginRuleRequest:
		rule := r.GetRule()
		return audit.Target{Facts: facts("name", rule.GetName(), "cn", rule.GetUser(), "issuer", rule.GetIssuer(), "audience", rule.GetAudience(),
			"claims", rule.ClaimList(), "key_url", rule.GetKeyUrl(), "allow_root", rule.GetAllowRoot())}
	case *conclavepb.RevokeJoinTokenRequest:
		return audit.Target{Facts: facts("id", hex.EncodeToString(r.GetId()))}
	}
	return targetOfAuth(req)
}

// revokedCertificate returns what a request says about the single certificate to revoke, if it names one.
func revokedCertificate(r *conclavepb.RevokeRequest) (serial, holder string) {
	if cert, err := x509.ParseCertificate(r.GetCertificate()); err == nil {
		return cert.SerialNumber.Text(16), cert.Subject.CommonName
	}
	return r.GetSerial(), ""
}

// targetOfAuth continues targetOf for requests about users and roles.
func targetOfAuth(req any) audit.Target {
	switch r := req.(type) {
	case *pb.AuthenticateRequest: // the caller
	case *pb.AuthUserGrantRoleRequest:
		return audit.Target{Facts: facts("name", r.GetUser(), "role", r.GetRole())}
	case *pb.AuthUserRevokeRoleRequest:
		return audit.Target{Facts: facts("name", r.GetName(), "role", r.GetRole())}
	case *pb.AuthRoleGrantPermissionRequest:
		p := r.GetPerm()
		return audit.Target{Key: p.GetKey(), End: p.GetRangeEnd(), Facts: facts("role", r.GetName(), "permission", p.GetPermType().String())}
	case *pb.AuthRoleRevokePermissionRequest:
		return audit.Target{Key: r.GetKey(), End: r.GetRangeEnd(), Facts: facts("role", r.GetRole())}
	case *conclavepb.GrantRightRequest:
		return audit.Target{Facts: facts("role", r.GetRole(), "right", r.GetRight())}
	case *conclavepb.RevokeRightRequest:
		return audit.Target{Facts: facts("role", r.GetRole(), "right", r.GetRight())}
	case *pb.AuthRoleAddRequest:
		return audit.Target{Facts: facts("role", r.GetName())}
	case *conclavepb.AccessApplyRequest:
		return audit.Target{Facts: facts("file_sha256", wanted.Digest(r.GetFile()), "prune", r.GetPrune(), "steps_recorded", true)}
	case interface{ GetRole() string }:
		return audit.Target{Facts: facts("role", r.GetRole())}
	case interface{ GetName() string }: // of users
		return audit.Target{Facts: facts("name", r.GetName())}
	}
	return targetOfCluster(req)
}

// targetOfCluster continues targetOfAuth for requests about members.
func targetOfCluster(req any) audit.Target {
	switch r := req.(type) {
	case *pb.MemberAddRequest:
		return audit.Target{Facts: facts("peer_urls", r.GetPeerURLs(), "learner", r.GetIsLearner())}
	case *pb.MemberUpdateRequest:
		return audit.Target{Facts: facts("id", hexID(r.GetID()), "peer_urls", r.GetPeerURLs())}
	case interface{ GetID() uint64 }:
		return audit.Target{Facts: facts("id", hexID(r.GetID()))}
	case *conclavepb.ResizeRequest:
		return audit.Target{Facts: facts("size", int64(r.GetSize()))}
	case *conclavepb.AcceptCopyRequest:
		return audit.Target{Facts: facts("id", hexID(r.GetMember()))}
	case *pb.MoveLeaderRequest:
		return audit.Target{Facts: facts("id", hexID(r.GetTargetID()))}
	case *pb.AlarmRequest:
		return audit.Target{Facts: facts("action", r.GetAction().String(), "alarm", r.GetAlarm().String(), "id", hexID(r.GetMemberID()))}
	case *pb.DowngradeRequest:
		return audit.Target{Facts: facts("action", r.GetAction().String(), "version", r.GetVersion())}
	case *conclavepb.AuditRecordsRequest:
		return audit.Target{Key: r.GetKey(), End: r.GetRangeEnd(), Facts: facts("name", r.GetUser(), "method", r.GetMethod())}
	case *conclavepb.AuditSearchRequest:
		return audit.Target{Key: r.GetKey(), End: r.GetRangeEnd(), Facts: facts("by", r.GetUser(), "about", r.GetAbout(), "method", r.GetMethod())}
	case *conclavepb.AnchorsRequest:
		return audit.Target{Facts: facts("id", hexID(r.GetMember()))}
	}
	return audit.Target{}
}

// maxPath bounds the names of branches, in bytes: they are built before a transaction is refused for
// its depth.
const maxPath = 64

// listOps lists the compares and operations of a transaction, in order.
func listOps(t *audit.Target, r *pb.TxnRequest, path string) {
	if len(path) > maxPath {
		t.Left++
		return
	}

	for _, c := range r.GetCompare() {
		listOp(t, audit.Op{Kind: "compare", In: path + "if", Key: c.GetKey(), End: c.GetRangeEnd()})
	}

	for _, branch := range [2]struct {
		name string
		ops  []*pb.RequestOp
	}{{"then", r.GetSuccess()}, {"else", r.GetFailure()}} {
		for _, op := range branch.ops {
			switch o := op.GetRequest().(type) {
			case *pb.RequestOp_RequestRange:
				listOp(t, audit.Op{Kind: "range", In: path + branch.name, Key: o.RequestRange.GetKey(), End: o.RequestRange.GetRangeEnd()})
			case *pb.RequestOp_RequestPut:
				listOp(t, audit.Op{Kind: "put", In: path + branch.name, Key: o.RequestPut.GetKey()})
			case *pb.RequestOp_RequestDeleteRange:
				listOp(t, audit.Op{Kind: "delete", In: path + branch.name, Key: o.RequestDeleteRange.GetKey(), End: o.RequestDeleteRange.GetRangeEnd()})
			case *pb.RequestOp_RequestTxn:
				listOps(t, o.RequestTxn, path+branch.name+"/")
			}
		}
	}
}

// countWrites counts the puts and deletes in all branches of a transaction.
func countWrites(r *pb.TxnRequest) (n int) {
	for _, branch := range [][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range branch {
			switch o := op.GetRequest().(type) {
			case *pb.RequestOp_RequestPut, *pb.RequestOp_RequestDeleteRange:
				n++
			case *pb.RequestOp_RequestTxn:
				n += countWrites(o.RequestTxn)
			}
		}
	}
	return n
}

func listedWrites(ops []audit.Op) (n int) {
	for _, op := range ops {
		if op.Kind == "put" || op.Kind == "delete" {
			n++
		}
	}
	return n
}

func listOp(t *audit.Target, op audit.Op) {
	if len(t.Ops) >= audit.MaxOps {
		t.Left++
		return
	}
	t.Ops = append(t.Ops, op)
}

// facts converts alternating names and values to a list, without empty values.
func facts(pairs ...any) []audit.Fact {
	out := make([]audit.Fact, 0, len(pairs)/2)
	for i := 0; i+1 < len(pairs); i += 2 {
		switch v := pairs[i+1]; v {
		case int64(0), "", false:
		default:
			out = append(out, audit.Fact{Name: pairs[i].(string), Value: v})
		}
	}
	return out
}

func hexID(id uint64) string { return strconv.FormatUint(id, 16) }

func hexOrNone(id uint64) string {
	if id == 0 {
		return ""
	}
	return hexID(id)
}
