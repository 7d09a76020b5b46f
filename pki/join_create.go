package pki

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/joinwire"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
)

const (
	// JoinTokenLifetime is how long a join token is valid by default.
	JoinTokenLifetime = 30 * time.Minute
	// MaxJoinTokenLifetime is the longest lifetime of a join token.
	MaxJoinTokenLifetime = 7 * 24 * time.Hour
	// maxTokenCreator bounds the name of a token's creator, in bytes. The inventory's records contain
	// it.
	maxTokenCreator = 200
)

// CreateJoinToken registers a new token with the cluster. Errors wrap ErrRequest or ErrNoIssuer,
// or are those of Cluster.Propose.
func (i *Issuer) CreateJoinToken(ctx context.Context, req *pb.CreateJoinTokenRequest) (*pb.CreateJoinTokenResponse, error) {
	cluster := i.r.cluster.Load()
	ring := i.r.ring.Load()
	members := i.r.clusterMembers()
	if cluster == nil || ring.roots == nil || members == nil {
		return nil, errJustFormed
	}

	lifetime := JoinTokenLifetime
	if seconds := req.GetLifetimeSeconds(); seconds < 0 || seconds > int64(MaxJoinTokenLifetime/time.Second) {
		return nil, fmt.Errorf("%w: --lifetime of %d seconds: use up to %v", certificate.ErrRequest, seconds, MaxJoinTokenLifetime)
	} else if seconds > 0 {
		lifetime = time.Duration(seconds) * time.Second
	}

	now := i.r.o.Now()
	token := &pb.JoinToken{
		Id: ledger.TokenID(req.GetKey()), Key: req.GetKey(), User: req.GetUser(),
		Created: now.Unix(), NotAfter: now.Add(lifetime).Unix(), By: strings.ToValidUTF8(req.GetBy()[:min(len(req.GetBy()), maxTokenCreator)], ""),
	}
	token.BySerial = i.r.parentOf((*cluster).Ledger(), req.GetBySerial())
	token.ByAdministrator = (*cluster).BindsTokensTo(token.GetBy())
	if err := i.r.setHolder(token, req, members); err != nil {
		return nil, fmt.Errorf("%w: %w", certificate.ErrRequest, err)
	}

	cmd, err := ledger.CreateToken(token, now.Unix())
	if err != nil {
		return nil, err
	}
	if err := (*cluster).Propose(ctx, cmd); err != nil {
		return nil, fmt.Errorf("enter the join token into the ledger: %w", err)
	}

	resp := &pb.CreateJoinTokenResponse{Token: token, TrustDomain: i.r.trustDomain}
	for _, g := range i.r.current().known {
		if !g.retired && !g.distrusted { // the keys of distrusted CAs may be compromised
			resp.CaKeys = append(resp.CaKeys, caKeyOf(g.clientCA))
		}
	}

	// List where the token can be used: peer URLs for a member's token, otherwise client URLs, and only those with TLS.
	for _, m := range members.GetMembers() {
		urls := m.GetClientUrls()
		if token.GetMember() != 0 && m.GetName() != "" {
			urls = m.GetPeerUrls()
		}
		if adopted((*cluster).Ledger().Trust()) {
			urls = joinwire.SecureURLs(urls)
		}
		resp.Urls = append(resp.Urls, slices.DeleteFunc(slices.Clone(urls), func(u string) bool { return !strings.HasPrefix(u, "https:") && !strings.HasPrefix(u, "unixs:") })...)
	}
	return resp, nil
}

// setHolder sets whom a token is for: a user, a member that was added and has not started, or a host
// that autopilot adds when it uses the token.
func (r *Renewer) setHolder(t *pb.JoinToken, req *pb.CreateJoinTokenRequest, members *pb.ClusterMembers) (err error) {
	name := req.GetMember()
	urls := req.GetPeerUrls()
	switch {
	case (name == "") == (t.GetUser() == ""):
		return errors.New("a join token is for one user (--user) or one member (--member)")
	case name == "":
		return certificate.CheckUser(t.GetUser())
	case len(urls) == 0:
		return errors.New("--peer-urls: give those with which the member was added to the cluster")
	}

	// Find the member with these peer URLs. A member has no name until it has started.
	for _, m := range members.GetMembers() {
		if !slices.Equal(slices.Sorted(slices.Values(m.GetPeerUrls())), slices.Sorted(slices.Values(urls))) {
			continue
		}
		if m.GetName() == "" {
			t.Member = m.GetId()
			t.Name = name
			t.PeerUrls = m.GetPeerUrls()
			return nil
		}
		if r.o.Reserve == nil {
			return alreadyStartedError(m)
		}
	}

	if r.o.Reserve != nil {
		t.Name = name
		t.PeerUrls, t.Member, err = r.o.Reserve(urls)
		return err
	}
	return fmt.Errorf("the cluster has no member with the peer URLs %s: add it with conclave member add %s --peer-urls=%[1]s --join-token FILE",
		strings.Join(urls, ","), name)
}

// alreadyStartedError returns the error for a member that cannot use a join token because it has already started.
func alreadyStartedError(m *pb.ClusterMember) error {
	return fmt.Errorf("member %s has started already: if its data was lost, run conclave member readmit %[1]s, and make a new token", m.GetName())
}

// ListJoinTokens returns the tokens that the cluster knows of.
func (i *Issuer) ListJoinTokens(context.Context, *pb.ListJoinTokensRequest) (*pb.ListJoinTokensResponse, error) {
	cluster := i.r.cluster.Load()
	if cluster == nil {
		return nil, errJustFormed
	}

	tokens := (*cluster).Ledger().Tokens()
	for n, t := range tokens {
		tokens[n] = reportedToken(t)
	}
	return &pb.ListJoinTokensResponse{Tokens: tokens}, nil
}

// reportedToken returns a token of the ledger as clients see it. The deletion of a user also marks its used tokens,
// so that a request cannot be repeated. Such a token was used, and was not revoked before that.
func reportedToken(t *pb.JoinToken) *pb.JoinToken {
	if t.GetUsed() == 0 || t.RevocationTime() != 0 {
		return t
	}

	used := proto.CloneOf(t)
	used.Revoked = 0
	return used
}

// RevokeJoinToken revokes a token. A certificate that was issued with it stays valid.
func (i *Issuer) RevokeJoinToken(ctx context.Context, req *pb.RevokeJoinTokenRequest) (*pb.RevokeJoinTokenResponse, error) {
	cluster := i.r.cluster.Load()
	if cluster == nil {
		return nil, errJustFormed
	}

	cmd, err := ledger.RevokeToken(req.GetId(), i.r.o.Now().Unix())
	if err != nil {
		return nil, err
	}

	err = (*cluster).Propose(ctx, cmd)
	switch {
	case errors.Is(err, ledger.ErrTokenUnknown):
		return nil, fmt.Errorf("%w: there is no join token %s: see conclave join-token list", certificate.ErrRequest, hex.EncodeToString(req.GetId()))
	case err != nil:
		return nil, fmt.Errorf("enter the revocation into the ledger: %w", err)
	}
	return &pb.RevokeJoinTokenResponse{Token: reportedToken((*cluster).Ledger().Token(req.GetId()))}, nil
}

// clusterMembers returns the members that this one knows, nil if it knows none yet.
func (r *Renewer) clusterMembers() *pb.ClusterMembers {
	if r.o.Members == nil {
		return nil
	}
	return r.o.Members()
}
