package token

import (
	"sync"
	"time"

	"github.com/conclave-kv/conclave/auth"
)

// maxCachedTokens bounds each of the two generations of remembered tokens.
const maxCachedTokens = 10_000

// tokenCache remembers tokens with a good signature by their hashes, so that not every request has
// to verify it. It remembers only the content of a token. Each request still checks what the user
// may do.
type tokenCache struct {
	mu         sync.Mutex
	young, old map[auth.TokenHash]verifiedToken
}

type verifiedToken struct {
	id          *auth.Identity
	expiry      time.Time
	incarnation string
}

func newTokenCache() *tokenCache { return &tokenCache{young: make(map[auth.TokenHash]verifiedToken)} }

// Identify returns the identity in a token, if its signature is good, it has not expired, and it is not from
// another incarnation. Its errors never contain the token, so they may be logged. The identity is cached and
// shared: the caller must not change it.
func (j *JWT) Identify(incarnation, token string) (*auth.Identity, error) {
	hash := Hash(token)
	t := j.cache.find(hash)
	if t.id == nil {
		c, err := j.claims(token)
		if err != nil {
			return nil, err
		}
		t = verifiedToken{id: &auth.Identity{User: *c.User, Revision: *c.Revision}, expiry: c.ExpiresAt.Time, incarnation: c.Incarnation}
		j.cache.add(hash, t)
	}
	if t.incarnation != "" && t.incarnation != incarnation {
		return nil, errIncarnation
	}
	return t.id, nil
}

// find returns the zero value for an unknown or expired token. Tokens that were not used for a whole
// generation are forgotten.
func (v *tokenCache) find(hash auth.TokenHash) verifiedToken {
	v.mu.Lock()
	defer v.mu.Unlock()
	t, young := v.young[hash]
	if !young {
		t = v.old[hash]
	}
	switch {
	case t.id == nil:
	case !time.Now().Before(t.expiry):
		delete(v.young, hash)
		delete(v.old, hash)
		return verifiedToken{}
	case !young:
		v.put(hash, t) // promote it to the young generation
	}
	return t
}

func (v *tokenCache) add(hash auth.TokenHash, t verifiedToken) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.put(hash, t)
}

// put adds a token. When the young generation is full, it replaces the old one. The caller holds mu.
func (v *tokenCache) put(hash auth.TokenHash, t verifiedToken) {
	if len(v.young) >= maxCachedTokens {
		v.young, v.old = make(map[auth.TokenHash]verifiedToken), v.young
	}
	v.young[hash] = t
}
