package member

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

const (
	// maxLoginAttempts bounds the attempts of a login whose user changes meanwhile.
	maxLoginAttempts = 3
	// maxLoggedName bounds how many bytes of a user name are logged. A client may send any name.
	maxLoggedName = 100
	// minRejectionTime is the least time that a rejected login takes. Many need no password check, so a client
	// that retries at once would otherwise fill the audit log.
	minRejectionTime = 250 * time.Millisecond
)

// Authenticate checks a user's password and returns a token. After some failures, further logins
// of that user from auth.SourceOf(ctx) are delayed or refused. Errors: auth.ErrNotEnabled,
// auth.ErrFailed, auth.ErrNoPassword, ErrLoginsBusy, ErrLoginsSlowed, token.ErrVerifyOnly.
func (m *Member) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()

	// The client must receive a rejection before its deadline.
	deadline, _ := ctx.Deadline()
	rejectAt := time.Now().Add(min(minRejectionTime, time.Until(deadline)/2))

	resp, err := m.authenticate(ctx, r)
	if isRejection(err) {
		wait.For(ctx, time.Until(rejectAt))
	}
	return resp, err
}

func isRejection(err error) bool {
	return errors.Is(err, auth.ErrFailed) || errors.Is(err, auth.ErrNoPassword) || errors.Is(err, ErrLoginsSlowed)
}

// authenticate serves a login in its turn, which it gives up before it returns.
func (m *Member) authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if err := m.linearize(ctx); err != nil {
		return nil, err
	}

	user := r.GetName()
	password := r.GetPassword()
	r.Password = "" // so that it cannot get into a log
	attempt, err := m.throttle.Enter(ctx, user, auth.SourceOf(ctx))
	if err != nil {
		if ctx.Err() != nil {
			err = contextError(ctx)
		}
		return nil, err
	}
	defer attempt.Leave()

	for try := 1; ; try++ {
		text, err := m.login(ctx, attempt, user, password)
		if errors.Is(err, auth.ErrOldRevision) && try < maxLoginAttempts {
			continue
		}
		if err != nil {
			return nil, err
		}
		return &pb.AuthenticateResponse{Header: m.Header(m.View().KV.Rev()), Token: text}, nil
	}
}

// checkPassword returns the login of a user whose password is right. The caller must leave it. An unknown user
// takes the same steps as a wrong password, so that neither timing nor delays reveal whether a user exists.
func (m *Member) checkPassword(ctx context.Context, attempt *token.Attempt, v *auth.View, user, password string) (*token.Login, error) {
	var hash []byte
	u := v.User(user)
	if u != nil {
		hash = u.PasswordHash()
	}

	attempt.Try()
	repeated := attempt.Repeats(hash, password)
	switch {
	case u != nil && !u.HasPassword():
		return nil, auth.ErrNoPassword
	case repeated: // the first failure was logged
		return nil, auth.ErrFailed
	}

	login, err := m.logins.Enter(ctx, user, hash, password)
	if err != nil {
		attempt.Unchecked(password)
		return nil, err
	}
	if login == nil {
		m.cfg.Log.Warn().Str("user", user[:min(len(user), maxLoggedName)]).Str("source", auth.SourceOf(ctx)).Msg("authentication failed")
		return nil, auth.ErrFailed
	}

	attempt.Right()
	return login, nil
}

// login checks a password against the newest state, and returns a token.
func (m *Member) login(ctx context.Context, attempt *token.Attempt, user, password string) (text string, err error) {
	v := m.View().Auth
	if !v.Enabled() {
		return "", auth.ErrNotEnabled
	}

	login, err := m.checkPassword(ctx, attempt, v, user, password)
	if err != nil {
		return "", err
	}
	defer login.Leave()

	if m.cfg.JWT != nil {
		return m.cfg.JWT.Issue(m.tokenScope(), user, v.Revision())
	}
	if m.isTokenFresh(login.Token) {
		return login.Token, nil
	}

	text = token.New()
	hash := token.Hash(text)
	now := time.Now()
	_, err = m.proposer.Propose(ctx, fsm.ByMember, fsm.KindTokenIssue, &conclavepb.TokenIssue{
		Hash: hash[:], User: user, Credential: v.User(user).Credential(),
		Deadline: now.Add(m.tokenTTL()).UnixMilli(), Now: now.UnixMilli(),
	})
	if err != nil {
		return "", err
	}

	login.Token = text
	return text, nil
}

// tokenScope identifies the cluster in its JWTs. The cluster ID stands in until there is an incarnation ID.
func (m *Member) tokenScope() string {
	if id := m.View().Incarnation; id != "" {
		return id
	}
	return strconv.FormatUint(m.cfg.ClusterID, 16)
}

func (m *Member) tokenTTL() time.Duration { return cmp.Or(m.cfg.TokenTTL, DefaultTokenTTL) }

// isTokenFresh reports whether a token is valid for at least half of its lifetime.
func (m *Member) isTokenFresh(text string) bool {
	if text == "" {
		return false
	}
	t, found := m.View().Auth.Token(token.Hash(text))
	return found && time.Until(time.UnixMilli(t.Deadline)) > m.tokenTTL()/2
}

// Identify returns the identity of a token's user. If this member does not know the token, it
// first catches up with the cluster, because another member may just have issued it. Errors:
// auth.ErrInvalidToken, those of a read.
func (m *Member) Identify(ctx context.Context, text string) (*auth.Identity, error) {
	if m.cfg.JWT != nil {
		id, err := m.cfg.JWT.Identify(m.tokenScope(), text)
		if err != nil {
			return nil, auth.ErrInvalidToken
		}
		return id, nil
	}

	hash := token.Hash(text)
	if id := m.tokenIdentity(hash); id != nil {
		return id, nil
	}

	if err := m.linearizeWithTimeout(ctx); err != nil {
		return nil, err
	}
	if id := m.tokenIdentity(hash); id != nil {
		return id, nil
	}
	return nil, auth.ErrInvalidToken
}

// tokenIdentity returns the identity of a token's user according to this member's state, or nil. Using
// a token extends its lifetime.
func (m *Member) tokenIdentity(hash auth.TokenHash) *auth.Identity {
	v := m.View().Auth
	t, found := v.Token(hash)
	if !found {
		return nil
	}
	remaining := time.Until(time.UnixMilli(t.Deadline))
	u := v.User(t.User)
	if remaining <= 0 || u == nil {
		return nil
	}
	if remaining < m.tokenTTL()/2 {
		m.tokens.markUsed(hash)
	}
	return u.Identity()
}
