package auth

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
)

// TokenHash is the SHA-256 of a token. The state never contains the token itself.
type TokenHash [32]byte

// A Token says whose token a TokenHash is, and when it expires.
type Token struct {
	User string
	// Deadline is in Unix milliseconds.
	Deadline int64
}

const (
	// maxUserTokens bounds the tokens of one user. A user needs only a few for each member, since
	// a member returns the same token to a user who logs in again.
	maxUserTokens = 100
	// sweepInterval is the least time between two removals of expired tokens, in milliseconds of the commands'
	// time.
	sweepInterval = 10_000
)

// tokenShards is how many parts the table of tokens has. A login copies only one of them.
const tokenShards = 256

// tokenTable has the tokens of a View, by the first byte of their hashes.
type tokenTable [tokenShards]map[TokenHash]Token

// Token returns the token with this hash. The caller has to check whether it has expired, since a
// View knows no time.
func (v *View) Token(h TokenHash) (t Token, found bool) {
	t, found = v.tokens[h[0]][h]
	return t, found
}

// Tokens returns the number of tokens, including expired ones.
func (v *View) Tokens() int {
	n := 0
	for _, shard := range v.tokens {
		n += len(shard)
	}
	return n
}

// IssueToken stores a token. credential is the user's Credential when the password was checked. If it
// has changed since, the error is ErrOldRevision. Other errors: ErrNotEnabled, and ErrFailed if the
// user does not exist. now is in Unix milliseconds.
func (s *Store) IssueToken(h TokenHash, t Token, credential uint64, now int64) error {
	v := s.Current()
	u := v.User(t.User)
	switch {
	case !v.enabled:
		return ErrNotEnabled
	case u == nil:
		return ErrFailed
	case u.credentialRev != credential:
		return ErrOldRevision
	}

	s.sweep(now)
	if userTokens := s.tokensOf[t.User]; len(userTokens) >= maxUserTokens {
		s.dropToken(slices.MinFunc(userTokens, s.compareDeadlines))
	}
	s.putToken(h, t)
	s.tokensOf[t.User] = append(s.tokensOf[t.User], h)
	return nil
}

// RenewTokens extends existing tokens to a deadline, and ignores unknown ones. Times are in Unix
// milliseconds.
func (s *Store) RenewTokens(hashes []TokenHash, deadline, now int64) {
	for _, h := range hashes {
		if t, found := s.Current().Token(h); found && t.Deadline < deadline {
			t.Deadline = deadline
			s.putToken(h, t)
		}
	}
	s.sweep(now)
}

// compareDeadlines orders tokens by their deadlines.
func (s *Store) compareDeadlines(a, b TokenHash) int {
	x, _ := s.Current().Token(a)
	y, _ := s.Current().Token(b)
	return cmp.Or(cmp.Compare(x.Deadline, y.Deadline), bytes.Compare(a[:], b[:]))
}

// sweep drops tokens that have expired by now. It does so at most every sweepInterval.
func (s *Store) sweep(now int64) {
	if now < s.Current().lastSweep+sweepInterval {
		return
	}
	s.openDraft().lastSweep = now
	s.changes.swept = true
	s.dropTokens(func(t Token) bool { return t.Deadline < now })
}

func (s *Store) dropTokens(match func(Token) bool) {
	for _, shard := range s.Current().tokens {
		for h, t := range shard {
			if match(t) {
				s.dropToken(h)
			}
		}
	}
}

func (s *Store) dropUserTokens(name string) {
	for _, h := range slices.Clone(s.tokensOf[name]) {
		s.dropToken(h)
	}
}

func (s *Store) dropToken(h TokenHash) {
	t, _ := s.Current().Token(h)
	delete(s.shard(h), h)
	s.changes.tokens[h] = nil
	remaining := slices.DeleteFunc(s.tokensOf[t.User], func(o TokenHash) bool { return o == h })
	s.tokensOf[t.User] = remaining
	if len(remaining) == 0 {
		delete(s.tokensOf, t.User)
	}
}

func (s *Store) putToken(h TokenHash, t Token) {
	s.shard(h)[h] = t
	s.changes.tokens[h] = &t
	s.changes.size += recordBytes
}

// shard returns the draft's shard for h. The table and the shard are copied on first write, because Views share them.
func (s *Store) shard(h TokenHash) map[TokenHash]Token {
	d := s.openDraft()
	if s.copiedShards == nil {
		table := *d.tokens
		d.tokens = &table
		s.copiedShards = make(map[byte]bool)
	}
	if i := h[0]; !s.copiedShards[i] {
		s.copiedShards[i] = true
		if d.tokens[i] = maps.Clone(d.tokens[i]); d.tokens[i] == nil {
			d.tokens[i] = make(map[TokenHash]Token)
		}
	}
	return d.tokens[h[0]]
}
