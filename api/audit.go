package api

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/api/admission"
	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/member"
)

// auditor writes the records of the audit log. It is nil without an audit log.
type auditor struct {
	log    *audit.Log
	authn  authenticator
	tokens audit.Proof // the kind of credential that a token is
}

func newAuditor(o Options, authn authenticator) *auditor {
	if o.Audit == nil {
		return nil
	}
	a := &auditor{log: o.Audit, authn: authn, tokens: audit.Token}
	if o.SignedTokens {
		a.tokens = audit.JWT
	}
	return a
}

// pendingRecord is the audit record of a running request. It is nil if the request gets none.
type pendingRecord struct {
	auditor *auditor
	method  *methods.Method
	record  audit.Record
	level   audit.Level // least level that records the request when it is allowed
	covered bool        // see coveredByStream
	authOff bool        // when the request arrived
}

// pendingRecords is a pool: a record is large, and is copied when it is added.
var pendingRecords = sync.Pool{New: func() any { return new(pendingRecord) }}

// startRecord records the target of a request, before its handler can change it. req is nil if it arrives
// later. The caller must call finish or finishStream once.
func (a *auditor) startRecord(method *methods.Method, req any, start time.Time) *pendingRecord {
	if a == nil {
		return nil
	}
	c := pendingRecords.Get().(*pendingRecord)
	c.auditor = a
	c.method = method
	c.record.Method = method.Name
	c.record.Time = start
	c.authOff = !a.authn.backend.AuthView().Enabled()
	c.describe(req)
	return c
}

// describe fills in the target of the request.
func (c *pendingRecord) describe(req any) {
	if c == nil {
		return
	}
	c.level = c.method.AuditLevel(req)
	c.record.Target = c.method.Target(req)
	if r, ok := req.(*pb.AuthenticateRequest); ok {
		c.record.User = r.GetName()
		c.record.Proof = audit.Password
	}
}

// coveredByStream sets whether an earlier record of the same stream covers this request. A denied
// request gets its own record anyway.
func (c *pendingRecord) coveredByStream(covered bool) {
	if c != nil {
		c.covered = covered
	}
}

// ensureRecordable returns an error if the request needs a record and the log cannot take one.
func (c *pendingRecord) ensureRecordable(ctx context.Context) error {
	if c == nil || c.covered || !c.auditor.log.Records(c.level) {
		return nil
	}
	return c.auditor.log.Admit(ctx, &c.record)
}

// finish adds the record to the audit log, if the log's level includes it. err is the error inside
// this process, clientErr the error that the client gets. resp may be nil.
func (c *pendingRecord) finish(ctx context.Context, resp any, err, clientErr error) {
	c.finishStream(ctx, resp, false, err, clientErr)
}

// finishStream is finish for a stream. If served is set, a part of the response was sent, so the
// request was allowed, whatever happened later.
func (c *pendingRecord) finishStream(ctx context.Context, resp any, served bool, err, clientErr error) {
	if c == nil {
		return
	}
	defer func() {
		*c = pendingRecord{}
		pendingRecords.Put(c)
	}()

	r := &c.record
	id := auth.FromContext(ctx)
	authEnabled := c.auditor.authn.backend.AuthView().Enabled()
	switch {
	case err == nil, served:
		r.Decision = audit.Allowed
	case authEnabled && c.auditor.denied(id, err), isDenialCode(status.Code(clientErr)):
		r.Decision = audit.RefusedRight
		c.level = audit.Denied
	default:
		r.Decision = audit.Failed
	}
	redundant := c.covered && r.Decision != audit.RefusedRight
	if !c.auditor.log.Records(c.level) || redundant {
		return
	}

	r.Latency = time.Since(r.Time)
	r.Code = status.Code(clientErr).String()
	if clientErr != nil {
		r.Error = status.Convert(clientErr).Message()
	}
	if err == nil {
		c.recordResponse(resp)
	}

	// Authentication may have been enabled meanwhile, even by this request.
	admittedWhileOff := c.authOff && id == nil && r.Decision != audit.RefusedRight
	r.AuthOff = !authEnabled || admittedWhileOff
	c.auditor.identify(ctx, id, r)
	c.auditor.log.Add(r)
}

// recordResponse adds what the response says about the outcome.
func (c *pendingRecord) recordResponse(resp any) {
	if h, ok := resp.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		c.record.Revision = h.GetHeader().GetRevision()
	}
	c.method.AddOutcome(&c.record, resp)
}

// identify adds to the record who made the call, with which credential, and from where.
func (a *auditor) identify(ctx context.Context, id *auth.Identity, r *audit.Record) {
	if p, ok := peer.FromContext(ctx); ok {
		r.Remote = p.Addr
		_, r.JSON = p.Addr.(admission.HTTPAddr)
	}
	if chain := callerChain(ctx); len(chain) > 0 {
		r.Certificate = chain[0]
	}

	switch {
	case r.Proof != "": // a login
	case id != nil && hasToken(ctx):
		r.User = id.User
		r.Proof = a.tokens
	case id != nil:
		r.User = id.User
		r.Proof = audit.Certificate
	default:
		r.Proof = audit.NoProof
		if name := a.authn.certificateName(ctx); name != "" && r.AuthOff {
			r.User = name
			r.Proof = audit.Certificate
		}
	}
}

func hasToken(ctx context.Context) bool { return len(tokenOf(ctx)) > 0 }

// denials are the errors with which package auth refuses a caller.
var denials = []error{auth.ErrPermissionDenied, auth.ErrInvalidToken, auth.ErrOldRevision, auth.ErrFailed, auth.ErrNoPassword, member.ErrLoginsSlowed}

// denied reports whether an error means a missing permission or credential.
func (a *auditor) denied(id *auth.Identity, err error) bool {
	if slices.ContainsFunc(denials, func(d error) bool { return errors.Is(err, d) }) {
		return true
	}
	switch {
	case errors.Is(err, auth.ErrUserEmpty):
		return id == nil
	case errors.Is(err, auth.ErrUserNotFound): // it may also be about another user
		return id != nil && a.authn.backend.AuthView().User(id.User) == nil
	}
	// Locks and elections return the errors of the requests that they consist of.
	if e, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		return isDenialCode(e.Code())
	}
	return false
}

func isDenialCode(c codes.Code) bool {
	return c == codes.PermissionDenied || c == codes.Unauthenticated
}

// rejectedHTTP records a request that was refused before it became a call.
func (a *auditor) rejectedHTTP(r *http.Request, start time.Time, code int, reason string) {
	if a == nil || !a.log.Records(audit.Denied) {
		return
	}
	rec := audit.Record{
		Time: start, Proof: audit.NoProof, AuthOff: !a.authn.backend.AuthView().Enabled(), Remote: admission.HTTPAddr(r.RemoteAddr), JSON: true,
		Method: r.Method + " " + r.URL.Path, Decision: audit.RefusedRight, Code: strconv.Itoa(code), Error: reason,
		Latency: time.Since(start),
	}
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		rec.Certificate = r.TLS.VerifiedChains[0][0]
	}
	a.log.Add(&rec)
}
