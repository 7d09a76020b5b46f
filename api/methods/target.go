package methods

import (
	"cmp"
	"crypto/x509"
	"encoding/hex"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/pb/lockpb"
)

type keyRange interface {
	GetKey() []byte
	GetRangeEnd() []byte
}

func rangeTarget[R keyRange](r R) audit.Target {
	return audit.Target{Key: r.GetKey(), End: r.GetRangeEnd()}
}

func putTarget(r *pb.PutRequest) audit.Target {
	t := audit.Target{Key: r.GetKey()}
	if r.GetLease() != 0 {
		t.Facts = facts("lease", r.GetLease())
	}
	return t
}

func compactTarget(r *pb.CompactionRequest) audit.Target {
	return audit.Target{Facts: facts("compact_revision", r.GetRevision())}
}

func watchTarget(r *pb.WatchCreateRequest) audit.Target {
	return audit.Target{Key: r.GetKey(), End: r.GetRangeEnd(), Facts: facts("start_revision", r.GetStartRevision())}
}

func leaseGrantTarget(r *pb.LeaseGrantRequest) audit.Target {
	return audit.Target{Facts: facts("lease", r.GetID(), "ttl", r.GetTTL())}
}

func leaseTarget[R interface{ GetID() int64 }](r R) audit.Target {
	return audit.Target{Facts: facts("lease", r.GetID())}
}

func lockTarget(r *lockpb.LockRequest) audit.Target {
	return audit.Target{Key: r.GetName(), Facts: facts("lease", r.GetLease())}
}

func unlockTarget(r *lockpb.UnlockRequest) audit.Target {
	return audit.Target{Key: r.GetKey()}
}

func campaignTarget(r *lockpb.CampaignRequest) audit.Target {
	return audit.Target{Key: r.GetName(), Facts: facts("lease", r.GetLease())}
}

func leaderKeyTarget[R interface{ GetLeader() *lockpb.LeaderKey }](r R) audit.Target {
	return audit.Target{Key: r.GetLeader().GetKey(), Facts: facts("lease", r.GetLeader().GetLease())}
}

func electionTarget(r *lockpb.LeaderRequest) audit.Target {
	return audit.Target{Key: r.GetName()}
}

func memberAddTarget(r *pb.MemberAddRequest) audit.Target {
	return audit.Target{Facts: facts("peer_urls", r.GetPeerURLs(), "learner", r.GetIsLearner())}
}

func memberTarget[R interface{ GetID() uint64 }](r R) audit.Target {
	return audit.Target{Facts: facts("id", hexID(r.GetID()))}
}

func memberUpdateTarget(r *pb.MemberUpdateRequest) audit.Target {
	return audit.Target{Facts: facts("id", hexID(r.GetID()), "peer_urls", r.GetPeerURLs())}
}

func nameTarget[R interface{ GetName() string }](r R) audit.Target {
	return audit.Target{Facts: facts("name", r.GetName())}
}

func resizeTarget(r *conclavepb.ResizeRequest) audit.Target {
	return audit.Target{Facts: facts("size", int64(r.GetSize()))}
}

func acceptCopyTarget(r *conclavepb.AcceptCopyRequest) audit.Target {
	return audit.Target{Facts: facts("id", hexID(r.GetMember()))}
}

func moveLeaderTarget(r *pb.MoveLeaderRequest) audit.Target {
	return audit.Target{Facts: facts("id", hexID(r.GetTargetID()))}
}

func alarmTarget(r *pb.AlarmRequest) audit.Target {
	return audit.Target{Facts: facts("action", r.GetAction().String(), "alarm", r.GetAlarm().String(), "id", hexID(r.GetMemberID()))}
}

func downgradeTarget(r *pb.DowngradeRequest) audit.Target {
	return audit.Target{Facts: facts("action", r.GetAction().String(), "version", r.GetVersion())}
}

func grantRoleTarget(r *pb.AuthUserGrantRoleRequest) audit.Target {
	return audit.Target{Facts: facts("name", r.GetUser(), "role", r.GetRole())}
}

func revokeRoleTarget(r *pb.AuthUserRevokeRoleRequest) audit.Target {
	return audit.Target{Facts: facts("name", r.GetName(), "role", r.GetRole())}
}

func roleTarget[R interface{ GetRole() string }](r R) audit.Target {
	return audit.Target{Facts: facts("role", r.GetRole())}
}

func roleAddTarget(r *pb.AuthRoleAddRequest) audit.Target {
	return audit.Target{Facts: facts("role", r.GetName())}
}

func grantPermissionTarget(r *pb.AuthRoleGrantPermissionRequest) audit.Target {
	p := r.GetPerm()
	return audit.Target{Key: p.GetKey(), End: p.GetRangeEnd(), Facts: facts("role", r.GetName(), "permission", p.GetPermType().String())}
}

func revokePermissionTarget(r *pb.AuthRoleRevokePermissionRequest) audit.Target {
	return audit.Target{Key: r.GetKey(), End: r.GetRangeEnd(), Facts: facts("role", r.GetRole())}
}

func grantRightTarget(r *conclavepb.GrantRightRequest) audit.Target {
	return audit.Target{Facts: facts("role", r.GetRole(), "right", r.GetRight())}
}

func revokeRightTarget(r *conclavepb.RevokeRightRequest) audit.Target {
	return audit.Target{Facts: facts("role", r.GetRole(), "right", r.GetRight())}
}

func applyTarget(r *conclavepb.AccessApplyRequest) audit.Target {
	file := facts("file_sha256", wanted.Digest(r.GetFile()), "prune", r.GetPrune(), "steps_recorded", true)
	return audit.Target{Facts: append(file, dryRun(r.GetDryRun()))}
}

func setLimitTarget(r *conclavepb.Limit) audit.Target {
	return audit.Target{Facts: facts("limit", r.GetSubject().Text(), "reads", int64(r.GetReads()), "writes", int64(r.GetWrites()), "bytes", int64(r.GetBytes()))}
}

func removeLimitTarget(r *conclavepb.RemoveLimitRequest) audit.Target {
	return audit.Target{Facts: facts("limit", r.GetSubject().Text())}
}

func issueTarget(r *conclavepb.IssueRequest) audit.Target {
	return audit.Target{Facts: facts("profile", r.GetProfile(), "cn", r.GetCn(), "hosts", r.GetHosts())}
}

func revokeTarget(r *conclavepb.RevokeRequest) audit.Target {
	serial, holder := revokedCertificate(r)
	return audit.Target{Facts: facts("serial", serial, "holder", holder, "cn", r.GetUser(), "member", hexOrNone(r.GetMember()))}
}

// revokedCertificate returns what a request says about the single certificate to revoke, if it names one.
func revokedCertificate(r *conclavepb.RevokeRequest) (serial, holder string) {
	if cert, err := x509.ParseCertificate(r.GetCertificate()); err == nil {
		return cert.SerialNumber.Text(16), cert.Subject.CommonName
	}
	return r.GetSerial(), ""
}

func createJoinTokenTarget(r *conclavepb.CreateJoinTokenRequest) audit.Target {
	return audit.Target{Facts: facts("cn", r.GetUser(), "name", r.GetMember(), "peer_urls", r.GetPeerUrls())}
}

func revokeJoinTokenTarget(r *conclavepb.RevokeJoinTokenRequest) audit.Target {
	return audit.Target{Facts: facts("id", hex.EncodeToString(r.GetId()))}
}

func loginRuleTarget(r *conclavepb.SetLoginRuleRequest) audit.Target {
	rule := r.GetRule()
	return audit.Target{Facts: facts("name", rule.GetName(), "cn", rule.GetUser(), "issuer", rule.GetIssuer(), "audience", rule.GetAudience(),
		"claims", rule.ClaimList(), "key_url", rule.GetKeyUrl(), "allow_root", rule.GetAllowRoot())}
}

// recoveryKeyTarget omits anything but a public key, because a caller may send the private key by mistake.
func recoveryKeyTarget(r *conclavepb.SetRecoveryKeyRequest) audit.Target {
	recipient := cmp.Or(r.GetRecipient(), "none")
	isPublicKey := strings.HasPrefix(recipient, "age1") && !strings.Contains(recipient, "-")
	if !isPublicKey && r.GetRecipient() != "" {
		recipient = "omitted"
	}
	return audit.Target{Facts: facts("recipient", recipient)}
}

func rotateCATarget(r *conclavepb.RotateCARequest) audit.Target {
	if ca, err := x509.ParseCertificate(r.GetClientCa().GetCertificate()); err == nil {
		return audit.Target{Facts: facts("cn", ca.Subject.CommonName)}
	}
	return audit.Target{}
}

func retireCATarget(r *conclavepb.RetireCARequest) audit.Target {
	return audit.Target{Facts: facts("confirmed", r.GetConfirmed())}
}

func evictTarget(r *conclavepb.EvictRequest) audit.Target {
	t := audit.Target{Facts: facts("id", hexID(r.GetMember()), "name", r.GetName(), "revoke_own", r.GetRevokeOwn())}
	if len(r.GetKeep()) > 0 {
		t.Facts = append(t.Facts, audit.Fact{Name: "keep", Value: r.GetKeep()})
	}
	t.Facts = append(t.Facts, dryRun(!r.GetConfirmed()))
	return t
}

func anchorsTarget(r *conclavepb.AnchorsRequest) audit.Target {
	return audit.Target{Facts: facts("id", hexID(r.GetMember()))}
}

func recordsTarget(r *conclavepb.AuditRecordsRequest) audit.Target {
	return audit.Target{Key: r.GetKey(), End: r.GetRangeEnd(), Facts: facts("name", r.GetUser(), "method", r.GetMethod())}
}

func searchTarget(r *conclavepb.AuditSearchRequest) audit.Target {
	return audit.Target{Key: r.GetKey(), End: r.GetRangeEnd(), Facts: facts("by", r.GetUser(), "about", r.GetAbout(), "method", r.GetMethod())}
}

func followTarget(r *conclavepb.FollowStep) audit.Target {
	var step string
	m := r.ProtoReflect()
	if field := m.WhichOneof(m.Descriptor().Oneofs().ByName("step")); field != nil {
		step = string(field.Name())
	}
	return audit.Target{Facts: facts("source", hexID(r.GetSource()), "action", step)}
}

// dryRun is recorded even if it is false, because records up to version 0.6.0 lack it in either case.
func dryRun(is bool) audit.Fact { return audit.Fact{Name: "dry_run", Value: is} }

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
