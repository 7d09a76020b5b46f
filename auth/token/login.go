package token

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"sync"
)

// maxLogins bounds each of the two generations of remembered logins.
const maxLogins = 10_000

// Logins caches successful logins. A user who logs in again then does not wait for bcrypt, and gets the same
// token. Logins stores no password, only a keyed hash of the user, the stored hash and the password. So after
// a password change the old entry matches nothing.
type Logins struct {
	passwords *Passwords
	secret    [32]byte // of this process

	mu         sync.Mutex
	young, old map[loginKey]*Login
}

type loginKey [sha256.Size]byte

// A Login is one pair of user and password. The caller of Enter holds it until Leave.
type Login struct {
	sem     chan struct{} // held while the password is checked or Token is changed
	valid   bool          // the password is correct; valid once checked is set
	checked bool
	// Token is the token that the user got, "" before the first one. Only the holder of the
	// Login may use it.
	Token string
}

// NewLogins returns Logins without entries.
func NewLogins(p *Passwords) *Logins {
	l := &Logins{passwords: p, young: make(map[loginKey]*Login)}
	_, _ = rand.Read(l.secret[:]) // never fails
	return l
}

// Enter checks a password, against the stored hash if it is not known to be right. It returns nil
// if the password is wrong. Otherwise the caller holds the Login until it calls Leave, and others
// with the same user and password wait. Errors: ErrBusy, those of ctx.
func (l *Logins) Enter(ctx context.Context, user string, hash []byte, password string) (*Login, error) {
	// As in etcd, whose older versions accepted a longer password and hashed only its beginning.
	password = password[:min(len(password), maxPassword)]
	if hash == nil { // an unknown user gets no entry, so that invented names push out no other
		_, err := l.passwords.Check(ctx, nil, password)
		return nil, err
	}

	key := l.key(user, hash, password)
	login := l.find(key)

	select {
	case login.sem <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	if !login.checked {
		correct, err := l.passwords.Check(ctx, hash, password)
		if err != nil {
			login.Leave()
			return nil, err
		}
		login.valid = correct
		login.checked = true
	}

	if !login.valid {
		l.forget(key)
		login.Leave()
		return nil, nil
	}
	return login, nil
}

// Leave releases the Login.
func (l *Login) Leave() { <-l.sem }

func (l *Logins) key(user string, hash []byte, password string) (k loginKey) {
	mac := hmac.New(sha256.New, l.secret[:])
	for _, part := range [][]byte{[]byte(user), hash, []byte(password)} {
		_ = binary.Write(mac, binary.BigEndian, uint64(len(part))) // writing to a hash cannot fail
		mac.Write(part)
	}
	mac.Sum(k[:0])
	return k
}

// find returns the login of a key, a new one if there is none. Logins that were not used for a
// whole generation are forgotten.
func (l *Logins) find(k loginKey) *Login {
	l.mu.Lock()
	defer l.mu.Unlock()
	if login := l.young[k]; login != nil {
		return login
	}
	login := l.old[k]
	if login == nil {
		login = &Login{sem: make(chan struct{}, 1)}
	}
	if len(l.young) >= maxLogins {
		l.young, l.old = make(map[loginKey]*Login), l.young
	}
	l.young[k] = login
	return login
}

func (l *Logins) forget(k loginKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.young, k)
	delete(l.old, k)
}
