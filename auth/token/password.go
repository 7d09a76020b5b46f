package token

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"runtime"
	"strings"

	"golang.org/x/crypto/bcrypt"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/fair"
)

// The default and the bounds of --bcrypt-cost. Each step doubles the time of a check.
const (
	DefaultCost = bcrypt.DefaultCost
	MinCost     = bcrypt.MinCost
	MaxCost     = bcrypt.MaxCost
)

// maxPassword is how many bytes of a password bcrypt uses. A longer one cannot be set, and is cut at a login.
const maxPassword = 72

var (
	// ErrPasswordTooLong means that a password has more than 72 bytes. bcrypt would ignore the
	// rest.
	ErrPasswordTooLong = errors.New("password is longer than 72 bytes")
	// ErrBusy means that too many passwords are being checked.
	ErrBusy = errors.New("too many passwords are being checked; try again later")
)

// Passwords hashes and checks passwords. bcrypt is slow on purpose, so it runs a few times at
// once, on at most half of the processors. Sources of logins (see auth.SourceOf) take turns, so
// that one with many logins does not block the others.
type Passwords struct {
	cost      int
	slots     *fair.Semaphore
	dummyHash []byte // a dummy hash, checked for unknown users so that timing does not reveal them
}

// NewPasswords returns Passwords that hash with a cost from MinCost to MaxCost.
func NewPasswords(cost int) *Passwords {
	return &Passwords{
		cost:      cost,
		slots:     fair.Anonymous(max(1, runtime.GOMAXPROCS(0)/2)),
		dummyHash: newDummyHash(cost),
	}
}

// alphabet is bcrypt's base64 alphabet.
const alphabet = "./ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

// newDummyHash returns a random text in the form of a bcrypt hash. Nobody knows a password for it, and
// checking one takes as long as for other hashes.
func newDummyHash(cost int) []byte {
	var random [53]byte // salt and hash
	_, _ = rand.Read(random[:])
	for i, b := range random {
		random[i] = alphabet[b%64]
	}
	return fmt.Appendf(nil, "$2a$%02d$%s", cost, random[:])
}

// Hash returns the bcrypt hash of a password in base64, the form in which it enters the log. Errors:
// ErrPasswordTooLong, ErrBusy, those of ctx.
func (p *Passwords) Hash(ctx context.Context, password string) (string, error) {
	if len(password) > maxPassword {
		return "", ErrPasswordTooLong
	}
	var hash []byte
	err := p.withSlot(ctx, func() (err error) {
		hash, err = bcrypt.GenerateFromPassword([]byte(password), p.cost)
		return err
	})
	return base64.StdEncoding.EncodeToString(hash), err
}

// Check reports whether a password matches a hash. hash is nil for a user that does not exist: then
// the answer is false, and takes as long as for others. Errors: ErrBusy, those of ctx.
func (p *Passwords) Check(ctx context.Context, hash []byte, password string) (ok bool, err error) {
	known := hash != nil && len(password) <= maxPassword
	if !known {
		hash = p.dummyHash
		password = ""
	}
	err = p.withSlot(ctx, func() error {
		ok = bcrypt.CompareHashAndPassword(hash, []byte(password)) == nil
		return nil
	})
	return ok && known, err
}

// withSlot runs f when it is the turn of the caller's source.
func (p *Passwords) withSlot(ctx context.Context, f func() error) error {
	source := fair.Client{Name: auth.SourceOf(ctx)}
	switch err := p.slots.Begin(ctx, fair.Flow{Caller: source}); {
	case errors.Is(err, fair.ErrBusy):
		return ErrBusy
	case err != nil:
		return err
	}
	defer p.slots.End()
	return f()
}

// IsHash reports whether a text is a bcrypt hash that Check can use.
func IsHash(text string) bool {
	const length = 60
	cost, err := bcrypt.Cost([]byte(text))
	// The salt and hash follow a prefix of 7 bytes, such as "$2a$10$".
	wellFormed := err == nil && len(text) == length &&
		!strings.ContainsFunc(text[7:], func(r rune) bool { return !strings.ContainsRune(alphabet, r) })
	return wellFormed && MinCost <= cost && cost <= MaxCost
}
