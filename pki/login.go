package pki

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/internal/base/fair"
	"github.com/conclave-kv/conclave/internal/base/wait"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/pki/internal/wording"
	"github.com/conclave-kv/conclave/pki/ledger"
)

const (
	// refusalInterval is the time between two refusals of OIDC tokens.
	refusalInterval = 50 * time.Millisecond
	// maxRefusalDelay is below the default timeout of a command, so that its user still sees the refusal.
	maxRefusalDelay = 4 * time.Second
)

// serveLogin answers a request with an OIDC token, or a check of a certificate that was issued for one. The
// reason for a refusal goes to the logs, and not to the caller.
func (j *Joins) serveLogin(ctx context.Context, conn net.Conn, req *pb.JoinRequest, onPeerPort bool) *pb.JoinResponse {
	switch cluster := j.r.cluster.Load(); {
	case onPeerPort:
		return deny("this is a peer port: specify a client URL")
	case cluster == nil:
		return denyLocally("this member is starting")
	case len(req.GetCheck()) > 0:
		cas := bundle(j.r.current().known, j.r.externalCAs())
		return &pb.JoinResponse{Current: j.r.isCurrent(req.GetCheck()), Issued: &pb.IssueResponse{CaPem: cas}}
	}

	remote := conn.RemoteAddr()
	queueCtx, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	if j.logins.Begin(queueCtx, fair.Flow{Caller: fair.Remote(remote)}) != nil {
		return denyLocally("the member is busy with other logins")
	}

	resp := j.o.Record(ctx, remote, req, func() *pb.JoinResponse { return j.forward(ctx, req, false) })
	j.logins.End()

	login := resp.GetLogin()
	if resp.GetRefusal() != "" {
		j.log.Warn().Strs("claims", login.GetClaims()).Str("refusal", resp.GetRefusal()).Stringer("remote-addr", remote).Msg("refused a login")
	}
	if len(login.GetReasons()) > 0 {
		j.delayRefusal(ctx, conn)
		resp = deny("the cluster refused the token")
	}

	resp.Login = new(pb.LoginResult) // hide the claims and reasons from the caller
	return resp
}

// delayRefusal slows down clients that send bad tokens in a loop. Most of the cost of a token is its TLS
// handshake, which is over before the member sees it, so only a late response saves work. The delay follows
// the decision, so it never applies to a valid token from the same address.
func (j *Joins) delayRefusal(ctx context.Context, conn net.Conn) {
	if j.o.Crowded != nil && j.o.Crowded(conn) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, maxRefusalDelay)
	defer cancel()
	defer onClose(conn, cancel)()

	if j.refusals.Begin(ctx, fair.Flow{Caller: fair.Remote(conn.RemoteAddr())}) == nil {
		wait.For(ctx, refusalInterval)
		j.refusals.End()
	}
}

// onClose calls closed when either side closes a connection whose request has been read, or at the latest
// when stop is called. Afterwards, the connection can only be written to.
func onClose(conn net.Conn, closed func()) (stop func()) {
	var reading sync.WaitGroup
	reading.Go(func() {
		_, _ = conn.Read(make([]byte, 1))
		closed()
	})
	return func() {
		_ = conn.SetReadDeadline(time.Unix(1, 0)) // a deadline in the past interrupts the Read
		reading.Wait()
	}
}

// isCurrent reports whether a certificate (DER) from a login needs no replacement before it is due.
func (r *Renewer) isCurrent(der []byte) bool {
	cert, err := x509.ParseCertificate(der)
	if err != nil || !certificate.IsLogin(cert) {
		return false
	}
	ring := r.current()
	return r.checkRevoked(cert) == nil && ring.signerOf(cert) == ring.roots
}

// checkLogin rejects a certificate from a login unless it is in the inventory, and its rule still applies. It
// accepts any other certificate.
func (r *Renewer) checkLogin(cert *x509.Certificate) error {
	if !certificate.IsLogin(cert) {
		return nil
	}

	cluster := r.cluster.Load()
	view := r.view()
	serial := cert.SerialNumber.Bytes()
	rule := view.LoginRule(view.Record(serial).GetLogin().GetRule())
	// Reject by default: only an unrevoked, recorded certificate reaches the check of its rule.
	err := errors.New("it was revoked or replaced, or its login rule was removed")
	if cluster != nil && rule != nil && view.Revoked()[string(serial)] == nil && view.InInventory(serial, cert.Raw) {
		err = (*cluster).CheckLoginRule(rule)
	}
	if err != nil {
		return wording.Refuse(certificate.ErrRevoked, "certificate of %s from a login is rejected: %v", certificate.Holder(cert), err)
	}
	return nil
}

// awaitRecord waits briefly for the record of a certificate that another member has just issued.
func (r *Renewer) awaitRecord(cert *x509.Certificate) {
	if cluster := r.cluster.Load(); cluster != nil && r.o.Now().Unix()-issuedAt(cert) < int64(time.Minute.Seconds()) {
		awaitReplication(context.Background(), *cluster, func(v *ledger.View) bool { return v.Record(cert.SerialNumber.Bytes()) != nil })
	}
}
