package pki

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/base/fair"
	"github.com/conclave-kv/conclave/internal/base/joinwire"
	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/ledger"
)

const (
	// maxJoins bounds the requests that a member answers at a time, for join tokens and for logins each.
	maxJoins = 16
	// queueTimeout is how long a login waits for its turn.
	queueTimeout = 2 * time.Second
	// replicationTimeout is how long a member waits for an unknown token or certificate to be replicated
	// to it: another member may have just created it.
	replicationTimeout = 500 * time.Millisecond
)

// Joins issues certificates to holders of join tokens.
type Joins struct {
	r          *Renewer
	o          JoinsOptions
	log        zerolog.Logger
	slots      chan struct{}   // has an element for each request with a join token
	logins     *fair.Semaphore // for OIDC tokens, so that a flood of those cannot keep members from joining
	refusals   *fair.Semaphore // has one slot
	serverCert atomic.Pointer[joinServerCert]
}

// joinServerCert caches a server certificate from the newest client CA, which is presented only to token holders.
type joinServerCert struct {
	ring *keyring
	cred *credential
}

// JoinsOptions connect Joins with the other members and the audit log.
type JoinsOptions struct {
	// Leader returns the leader's id, 0 for none. The leader gets a request first, since its clock
	// decides whether a token has expired.
	Leader func() uint64
	// Ask sends a request to Joins.Answer of another member, and returns the answer.
	Ask func(ctx context.Context, member uint64, request []byte) ([]byte, error)
	// Record calls answer and writes a record of it to the audit log. It may refuse to call answer.
	Record func(ctx context.Context, remote net.Addr, req *pb.JoinRequest, answer func() *pb.JoinResponse) *pb.JoinResponse
	// Login answers a request with an OIDC token. If it is nil, such requests are refused.
	Login func(ctx context.Context, req *pb.JoinRequest) *pb.JoinResponse
	// Crowded reports whether a connection could keep other clients from connecting. Its refusal is then
	// not delayed. It may be nil.
	Crowded func(net.Conn) bool
}

// Joins returns the service of join tokens on this member's CAs.
func (r *Renewer) Joins(o JoinsOptions) *Joins {
	log := r.o.Log.Sample(&zerolog.BurstSampler{Burst: 20, Period: time.Second}) // the callers are not authenticated
	return &Joins{r: r, o: o, log: log, slots: make(chan struct{}, maxJoins), logins: fair.Anonymous(maxJoins), refusals: fair.Anonymous(1)}
}

// TLS returns the settings of a connection for JoinProtocol. The member presents its server certificate
// with the CA, and requests no client certificate.
func (j *Joins) TLS() (*tls.Config, error) {
	ring := j.r.current()
	if ring.roots == nil || ring.server == nil {
		return nil, errNotReady
	}

	cred := ring.server
	signer := ring.signerOf(ring.server.leaf())
	if signer == nil || signer.distrusted || signer.retired {
		var err error
		if ring, _, err = j.r.signingRing(); err != nil {
			return nil, err
		}
		if cred, err = j.newestCert(ring); err != nil {
			return nil, err
		}
		signer = ring.signerOf(cred.leaf())
	}

	presented := cred.tls
	presented.Certificate = append([][]byte{presented.Certificate[0], signer.clientCA.Raw}, rawOf(signer.issuers)...)
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{JoinProtocol}, SessionTicketsDisabled: true,
		Time: j.r.o.Now, Certificates: []tls.Certificate{presented},
	}, nil
}

// newestCert returns a certificate of the newest client CA. After an eviction, an attacker may have the keys of
// the CA that signed the certificates of client ports. Holders of new tokens know only the newest CA.
func (j *Joins) newestCert(ring *keyring) (*credential, error) {
	if own := j.serverCert.Load(); own != nil && own.ring == ring && !own.cred.due(j.r.o.Now()) {
		return own.cred, nil
	}
	cred, err := j.r.issueOwn(ring.cas.signing(j.r.o.Now()), certificate.ProfileServer, j.r.o.ServerHosts, certificate.AdmissionLifetime)
	if err == nil {
		j.serverCert.Store(&joinServerCert{ring, cred})
	}
	return cred, err
}

// Serve answers the one request on a connection after its handshake, and closes the connection.
// peerPort is true on the peer port, and false on the client port.
func (j *Joins) Serve(ctx context.Context, conn net.Conn, peerPort bool) {
	defer conn.Close() //nolint:errcheck // the exchange is over
	ctx, cancel := context.WithTimeout(ctx, joinwire.Timeout)
	defer cancel()
	// A deadline in the past interrupts a blocked read or write.
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	_ = conn.SetDeadline(time.Now().Add(joinwire.Timeout))

	req := new(pb.JoinRequest)
	if err := joinwire.Read(conn, maxJoinRequest, req); err != nil {
		return // a malformed request gets no response
	}
	if len(req.GetCheck()) > 0 || req.GetIdToken() != "" {
		_ = joinwire.Write(conn, j.serveLogin(ctx, conn, req, peerPort))
		return
	}

	select {
	case j.slots <- struct{}{}:
		defer func() { <-j.slots }()
	default:
		_ = joinwire.Write(conn, denyLocally("the member is busy with %d other join requests", maxJoins))
		return
	}

	resp := j.o.Record(ctx, conn.RemoteAddr(), req, func() *pb.JoinResponse { return j.forward(ctx, req, peerPort) })

	level := zerolog.InfoLevel
	if resp.GetRefusal() != "" {
		level = zerolog.WarnLevel
	}
	j.log.WithLevel(level).Str("token", hex.EncodeToString(req.GetToken()[:min(len(req.GetToken()), 8)])).Str("refusal", resp.GetRefusal()).
		Stringer("remote-addr", conn.RemoteAddr()).Msg("handled a join request")
	_ = joinwire.Write(conn, resp)
}

// forward sends a request to the leader. If the leader cannot issue the certificate, this member
// tries, and then each other one.
func (j *Joins) forward(ctx context.Context, req *pb.JoinRequest, peerPort bool) *pb.JoinResponse {
	if req.GetMember() != peerPort {
		if peerPort {
			return deny("this is a peer port, but the token is for a client: specify a client URL")
		}
		return deny("this is a client port, but the token is for a member: specify a peer URL")
	}

	self := j.r.o.Member
	order := []uint64{self}
	if leader := j.o.Leader(); leader != 0 && leader != self {
		order = []uint64{leader, self}
	}
	for _, m := range j.r.clusterMembers().GetMembers() {
		if m.GetName() != "" && !slices.Contains(order, m.GetId()) {
			order = append(order, m.GetId())
		}
	}

	var refusal *pb.JoinResponse
	for _, member := range order {
		resp := j.forwardTo(ctx, member, req)
		if !resp.GetElsewhere() || resp.GetStandby() {
			return resp
		}
		// A decision about a login comes first. Another error in its place would reveal that a rule has matched.
		preferred := member == self || resp.GetLogin() != nil
		if refusal == nil || (refusal.GetLogin() == nil && preferred) {
			refusal = resp
		}
	}
	return refusal
}

func (j *Joins) forwardTo(ctx context.Context, member uint64, req *pb.JoinRequest) *pb.JoinResponse {
	if member == j.r.o.Member {
		return j.handle(ctx, req)
	}
	b, err := proto.Marshal(req)
	if err != nil {
		return deny("%v", err)
	}
	resp := new(pb.JoinResponse)
	if b, err = j.o.Ask(ctx, member, b); err == nil {
		err = proto.Unmarshal(b, resp)
	}
	if err != nil {
		return denyLocally("member %x did not respond: %v", member, err)
	}
	return resp
}

// Answer answers a request that another member received.
func (j *Joins) Answer(ctx context.Context, request []byte) ([]byte, error) {
	req := new(pb.JoinRequest)
	if err := proto.Unmarshal(request, req); err != nil {
		return nil, err
	}
	return proto.Marshal(j.handle(ctx, req))
}

func deny(format string, args ...any) *pb.JoinResponse {
	return &pb.JoinResponse{Refusal: fmt.Sprintf(format, args...)}
}

// denyLocally returns a refusal that applies only to this member: another one may issue the certificate.
func denyLocally(format string, args ...any) *pb.JoinResponse {
	return &pb.JoinResponse{Refusal: fmt.Sprintf(format, args...), Elsewhere: true}
}

// handle checks a request in full, then binds the token to it through the log, and then signs.
func (j *Joins) handle(ctx context.Context, req *pb.JoinRequest) *pb.JoinResponse {
	ring := j.r.ring.Load()
	cluster := j.r.cluster.Load()
	now := j.r.o.Now()
	if ring.cas == nil || cluster == nil {
		return denyLocally("member %x cannot sign certificates yet", j.r.o.Member)
	}
	if req.GetIdToken() != "" && j.o.Login != nil {
		return j.o.Login(ctx, req)
	}
	if req.GetTrustDomain() != j.r.trustDomain {
		return deny("the token belongs to trust domain %.70q, but this cluster is %s", req.GetTrustDomain(), j.r.trustDomain)
	}

	use, err := tokenUse(req)
	if err != nil {
		return deny("%v", err)
	}

	awaitReplication(ctx, *cluster, func(v *ledger.View) bool { return v.Token(use.GetId()) != nil })
	t, err := (*cluster).Ledger().UsableToken(use, now.Unix())
	wrongKind := (t.GetMember() != 0) != req.GetMember()
	switch {
	case t != nil && (!joinSignedBy(t.GetKey(), req) || wrongKind): // the caller learns nothing about the token
		return deny("the request is not signed by the token's key: copy the token file again")
	case err != nil:
		return deny("%s", tokenRefusal(t, err, now))
	}
	if refusal := checkCreator(*cluster, t); refusal != nil {
		return refusal
	}

	if skew := now.Sub(time.Unix(req.GetNow(), 0)); skew.Abs() > certificate.Backdate {
		return deny("the clock of your host is off by %v: synchronize it, then use the token again", skew.Abs().Round(time.Second))
	}
	if waiting := j.requestJoin(t); waiting != "" {
		resp := denyLocally("%s", waiting)
		resp.Standby = j.r.o.IsStandby != nil && j.r.o.IsStandby(t.GetPeerUrls())
		return resp
	}

	if ring, _, err = j.r.signingRing(); err != nil { // the token can be newer than the adopted CAs
		return denyLocally("%v", err)
	}
	issue, err := j.authorize(ring, t, req, now)
	if err != nil {
		return deny("%v", err)
	}

	if t.GetUsed() == 0 {
		cmd, err := ledger.UseToken(use, now.Unix())
		if err == nil {
			err = (*cluster).Propose(ctx, cmd)
		}
		if errors.Is(err, ledger.ErrRejected) {
			return deny("%s", tokenRefusal((*cluster).Ledger().Token(use.GetId()), err, now))
		} else if err != nil {
			return denyLocally("the cluster did not confirm the request, and may still record the token as used: %v", err)
		}
		if refusal := checkCreator(*cluster, t); refusal != nil { // this member may have been behind until now
			return refusal
		}
	}

	resp, err := issue(ctx, *cluster)
	if err != nil {
		return denyLocally("%v", err)
	}
	return resp
}

// checkCreator returns the refusal of a token whose creator may no longer issue certificates, or nil.
func checkCreator(c Cluster, t *pb.JoinToken) *pb.JoinResponse {
	if err := c.CheckJoinToken(t); err != nil {
		return deny("%v: %s", err, newTokenRemedy)
	}
	return nil
}

// requestJoin asks autopilot to add the member of a valid token, and returns why its holder has to wait.
func (j *Joins) requestJoin(t *pb.JoinToken) (waiting string) {
	listed := slices.ContainsFunc(j.r.clusterMembers().GetMembers(), func(m *pb.ClusterMember) bool { return m.GetId() == t.GetMember() })
	if t.GetMember() == 0 || listed || j.r.o.RequestJoin == nil {
		return ""
	}
	return j.r.o.RequestJoin(t.GetMember(), t.GetName(), t.GetPeerUrls())
}

// tokenUse returns the record that binds the request's token to the public key of its CSR.
func tokenUse(req *pb.JoinRequest) (*pb.JoinTokenUse, error) {
	if len(req.GetCsr()) > certificate.MaxCSR {
		return nil, errors.New("CSR: too long")
	}
	csr, err := x509.ParseCertificateRequest(req.GetCsr())
	if err != nil {
		return nil, errors.New("CSR: not a PKCS#10 certificate request")
	}
	key := sha256.Sum256(csr.RawSubjectPublicKeyInfo)
	return &pb.JoinTokenUse{Id: req.GetToken(), Key: key[:]}, nil
}

// awaitReplication waits up to replicationTimeout for the ledger to satisfy replicated.
func awaitReplication(ctx context.Context, c Cluster, replicated func(*ledger.View) bool) {
	ctx, cancel := context.WithTimeout(ctx, replicationTimeout)
	defer cancel()
	for changed := c.Changed(); !replicated(c.Ledger()) && ctx.Err() == nil; changed = c.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

const newTokenRemedy = "create a new one with conclave join-token create"

// tokenRefusal describes why the ledger rejected a token. t may be nil.
func tokenRefusal(t *pb.JoinToken, err error, now time.Time) string {
	id := hex.EncodeToString(t.GetId())
	formatTime := func(s int64) string { return time.Unix(s, 0).UTC().Format(time.RFC3339) }
	switch {
	case errors.Is(err, ledger.ErrTokenUnknown):
		return "unknown join token (tokens are deleted some time after they expire): " + newTokenRemedy
	case errors.Is(err, ledger.ErrTokenRevoked):
		return fmt.Sprintf("join token %s was revoked: %s", id, newTokenRemedy)
	case errors.Is(err, ledger.ErrTokenUsed):
		return fmt.Sprintf("join token %s was already used at %s for another key: if that was not you, have an administrator %s, and %s", id, formatTime(t.GetUsed()), stolenTokenRemedy(t), newTokenRemedy)
	case errors.Is(err, ledger.ErrTokenExpired):
		return fmt.Sprintf("join token %s expired at %s (the current time is %s): %s", id, formatTime(t.GetNotAfter()), formatTime(now.Unix()), newTokenRemedy)
	case errors.Is(err, ledger.ErrTokenEarly):
		return fmt.Sprintf("join token %s was created at %s, but the current time is %s: the clock of a member is off", id, formatTime(t.GetCreated()), formatTime(now.Unix()))
	}
	return err.Error()
}

// stolenTokenRemedy says how to end the access that a token gave. Revoking its certificate would leave the renewals valid.
func stolenTokenRemedy(t *pb.JoinToken) string {
	if t.GetUser() == "" {
		return "evict the member (conclave member evict)"
	}
	return "revoke all of the user's certificates (conclave cert revoke --user " + term.ShellQuote(t.GetUser()) + ")"
}
