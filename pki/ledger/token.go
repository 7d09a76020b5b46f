package ledger

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// The reasons why a join token is rejected. The results of commands also wrap ErrRejected.
var (
	// ErrTokenUnknown: no token has this id, or it expired more than a day ago.
	ErrTokenUnknown = errors.New("no such join token")
	// ErrTokenRevoked: the token was revoked, or its user was deleted.
	ErrTokenRevoked = errors.New("join token was revoked")
	// ErrTokenUsed: the token was used for another key.
	ErrTokenUsed = errors.New("join token was used")
	// ErrTokenExpired: the token has expired.
	ErrTokenExpired = errors.New("join token has ended")
	// ErrTokenEarly: the token was created after the given time. A clock is wrong.
	ErrTokenEarly = errors.New("join token is not valid yet")
)

const (
	// maxTokens bounds the join tokens. A new one replaces one that cannot be used any more.
	maxTokens = 1024
	// maxTokenURLs and maxTokenURL bound the peer URLs of a token, and one of them in bytes.
	maxTokenURLs = 16
	maxTokenURL  = 512
	// maxClockSkew is how many seconds the clocks of two members may differ.
	maxClockSkew = 5 * 60
	// tokenKeySize is the size of a token's key in bytes.
	tokenKeySize = 32
)

// CreateToken returns the command that adds a join token. CreateToken, UseToken and RevokeToken need
// feature level 4. now is in seconds since 1970.
func CreateToken(t *pb.JoinToken, now int64) ([]byte, error) {
	return tokenCommand(&pb.JoinTokenCommand{Create: t}, now)
}

// UseToken returns the command that binds a token to the first key it is used for.
func UseToken(u *pb.JoinTokenUse, now int64) ([]byte, error) {
	return tokenCommand(&pb.JoinTokenCommand{Use: u}, now)
}

// RevokeToken returns the command that revokes a token.
func RevokeToken(id []byte, now int64) ([]byte, error) {
	return tokenCommand(&pb.JoinTokenCommand{Revoke: id}, now)
}

func tokenCommand(c *pb.JoinTokenCommand, now int64) ([]byte, error) {
	return encode(&pb.LedgerCommand{Now: now, Kind: &pb.LedgerCommand_JoinToken{JoinToken: c}})
}

// TokenID returns the id of the token with this public key.
func TokenID(key []byte) []byte {
	sum := sha256.Sum256(key)
	return sum[:8]
}

// Token returns the join token with this id, nil for none.
func (v *View) Token(id []byte) *pb.JoinToken {
	return v.orEmpty().tokens[string(id)]
}

// Tokens returns the join tokens, ordered by expiry and then ID.
func (v *View) Tokens() []*pb.JoinToken {
	return slices.SortedFunc(maps.Values(v.orEmpty().tokens), func(a, b *pb.JoinToken) int {
		return cmp.Or(cmp.Compare(a.GetNotAfter(), b.GetNotAfter()), bytes.Compare(a.GetId(), b.GetId()))
	})
}

// UsableToken returns the token if it may be used for the key in u at the time now. Otherwise it
// returns one of the ErrToken errors.
func (v *View) UsableToken(u *pb.JoinTokenUse, now int64) (*pb.JoinToken, error) {
	t := v.Token(u.GetId())
	switch {
	case t == nil:
		return nil, ErrTokenUnknown
	case t.GetRevoked() != 0:
		return t, ErrTokenRevoked
	case len(t.GetUsedBy()) > 0 && !bytes.Equal(t.GetUsedBy(), u.GetKey()):
		return t, ErrTokenUsed
	case now >= t.GetNotAfter():
		return t, ErrTokenExpired
	case now < t.GetCreated()-maxClockSkew:
		return t, ErrTokenEarly
	}
	return t, nil
}

// HasUsableToken reports whether the holder of a join token could become this member at the time now,
// in seconds since 1970.
func (v *View) HasUsableToken(member uint64, now int64) bool {
	return member != 0 && slices.ContainsFunc(v.Tokens(), func(t *pb.JoinToken) bool {
		_, err := v.UsableToken(&pb.JoinTokenUse{Id: t.GetId(), Key: t.GetUsedBy()}, now)
		return t.GetMember() == member && err == nil
	})
}

// joinToken applies a command that creates, uses or revokes a join token.
func (l *Ledger) joinToken(c *pb.JoinTokenCommand, now int64) (bool, error) {
	if now <= 0 {
		return false, reject("join token without a time")
	}

	dropped := l.dropExpired(now)
	var changed bool
	var err error
	switch {
	case c.GetCreate() != nil:
		changed, err = l.createToken(c.GetCreate(), now)
	case c.GetUse() != nil:
		changed, err = l.useToken(c.GetUse(), now)
	default:
		changed, err = l.revokeToken(c.GetRevoke(), now)
	}
	return changed || dropped, err
}

func (l *Ledger) createToken(t *pb.JoinToken, now int64) (bool, error) {
	if err := checkToken(t, now); err != nil {
		return false, err
	}

	switch cur := l.Current(); {
	case len(cur.trust.GetGenerations()) == 0:
		return false, reject("the cluster has no certificate authorities yet")
	case proto.Equal(cur.Token(t.GetId()), t): // proposed twice
		return false, nil
	case cur.Token(t.GetId()) != nil:
		return false, reject("there is a join token with this key")
	case len(cur.tokens) >= maxTokens && !l.evictUnusableToken(now):
		return false, reject("%d join tokens are waiting to be used: revoke some, or wait until they have ended", maxTokens)
	}

	l.putToken(t)
	return true, nil
}

func checkToken(t *pb.JoinToken, now int64) error {
	switch {
	case len(t.GetKey()) != tokenKeySize || !bytes.Equal(t.GetId(), TokenID(t.GetKey())):
		return reject("join token whose id is not that of its key")
	case (t.GetUser() == "") == (t.GetMember() == 0):
		return reject("a join token is for a user or for a member")
	case len(t.GetUser()) > maxName || len(t.GetName()) > maxName || len(t.GetBy()) > maxName:
		return reject("join token with a name of more than %d bytes", maxName)
	case len(t.GetBySerial()) > maxSerial:
		return reject("join token with a serial number of more than %d bytes", maxSerial)
	case t.GetMember() != 0 && (t.GetName() == "" || len(t.GetPeerUrls()) == 0):
		return reject("join token of a member without its name or peer URLs")
	case t.GetCreated() != now || t.GetNotAfter() <= now:
		return reject("join token that has ended before it begins")
	case len(t.GetUsedBy()) > 0 || t.GetUsed() != 0 || t.GetRevoked() != 0:
		return reject("join token that was used or revoked before it begins")
	case len(t.GetPeerUrls()) > maxTokenURLs:
		return reject("join token with %d peer URLs, up to %d are possible", len(t.GetPeerUrls()), maxTokenURLs)
	}

	for _, u := range t.GetPeerUrls() {
		if len(u) > maxTokenURL {
			return reject("join token with a peer URL of %d bytes, up to %d are possible", len(u), maxTokenURL)
		}
	}
	return nil
}

// evictUnusableToken removes the token that expires first among those that cannot be used any more.
func (l *Ledger) evictUnusableToken(now int64) bool {
	for _, t := range l.Current().Tokens() {
		if t.GetRevoked() != 0 || t.GetUsed() != 0 || t.GetNotAfter() <= now {
			l.dropToken(string(t.GetId()))
			return true
		}
	}
	return false
}

// useToken binds a token to the first key that it is used for. The same key may come again, since
// the answer to its first request may have been lost.
func (l *Ledger) useToken(u *pb.JoinTokenUse, now int64) (bool, error) {
	if len(u.GetKey()) != sha256.Size {
		return false, reject("join token used with a hash of %d bytes", len(u.GetKey()))
	}

	t, err := l.Current().UsableToken(u, now)
	switch {
	case err != nil:
		return false, fmt.Errorf("%w: %w", ErrRejected, err)
	case t.GetUsed() != 0:
		return false, nil
	}

	used := proto.CloneOf(t)
	used.UsedBy = u.GetKey()
	used.Used = now
	l.putToken(used)
	return true, nil
}

func (l *Ledger) revokeToken(id []byte, now int64) (bool, error) {
	t := l.Current().Token(id)
	if t == nil {
		return false, fmt.Errorf("%w: %w", ErrRejected, ErrTokenUnknown)
	}
	return l.revokeTokens(func(candidate *pb.JoinToken) bool { return candidate == t }, now), nil
}

// revokeTokens revokes the tokens for which matches returns true. now is 0 if the command has no time, which
// JoinToken.RevocationTime recognizes.
func (l *Ledger) revokeTokens(matches func(*pb.JoinToken) bool, now int64) (changed bool) {
	for _, t := range l.Current().Tokens() {
		if matches(t) && t.GetRevoked() == 0 {
			revoked := proto.CloneOf(t)
			revoked.Revoked = cmp.Or(now, t.GetCreated())
			l.putToken(revoked)
			changed = true
		}
	}
	return changed
}

// matchTokenUser returns a function that reports whether a token is for the user. No user is called "".
func (l *Ledger) matchTokenUser(user string) func(*pb.JoinToken) bool {
	return func(t *pb.JoinToken) bool { return user != "" && l.subjectOf(t.GetUser()) == user }
}

// dropTokens removes tokens that expired more than grace before now.
func (l *Ledger) dropTokens(now int64) (dropped bool) {
	for id, t := range l.Current().tokens {
		if t.GetNotAfter() < now-grace {
			l.dropToken(id)
			dropped = true
		}
	}
	return dropped
}

func (l *Ledger) putToken(t *pb.JoinToken) {
	l.mutableTokens().tokens[string(t.GetId())] = t
	l.changes.tokens[string(t.GetId())] = t
}

func (l *Ledger) dropToken(id string) {
	delete(l.mutableTokens().tokens, id)
	l.changes.tokens[id] = nil
}

// mutableTokens makes the tokens of the draft writable.
func (l *Ledger) mutableTokens() *View {
	d := l.openDraft()
	copyOnce(&d.tokens, &l.owned.tokens)
	return d
}
