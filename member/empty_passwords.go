package member

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Only bcrypt can tell whether a hash is that of the empty password. These constants bound that work.
const (
	// maxScannedCost takes about a second. A comparison cannot be interrupted, and the highest cost takes days.
	maxScannedCost = 14
	// storedScanTime is how long EmptyPasswords starts new comparisons, and specScanTime how long Apply does.
	storedScanTime = 3 * time.Second
	specScanTime   = 500 * time.Millisecond
)

// EmptyPasswords returns the users whose password is empty, and those that it did not check. It makes no login, so
// nobody is throttled. Errors: auth.ErrNotEnabled, those of Confirm.
func (m *Member) EmptyPasswords(ctx context.Context) (*conclavepb.EmptyPasswordsResponse, error) {
	if err := m.linearizeWithTimeout(ctx); err != nil {
		return nil, err
	}
	view := m.View()
	if !view.Auth.Enabled() { // every caller would be authorized
		return nil, auth.ErrNotEnabled
	}
	if err := authorize(ctx, view, conclavepb.Access_EmptyPasswords_FullMethodName, nil); err != nil {
		return nil, err
	}

	var accounts []account
	for _, name := range view.Auth.Users() {
		if u := view.Auth.User(name); u.HasPassword() {
			accounts = append(accounts, account{name: name, hash: string(u.PasswordHash()), roles: u.Roles()})
		}
	}

	ctx, cancel := context.WithTimeout(ctx, storedScanTime)
	defer cancel()
	return m.passwordScan.run(ctx, m.passwords.Check, accounts), nil
}

// refuseEmptyHashes fails if it finds that a spec would set the hash of the empty password, which htpasswd prints
// for an unset variable. It accepts the hashes that it cannot check, and those that are already stored.
func (m *Member) refuseEmptyHashes(ctx context.Context, spec *wanted.State) error {
	var changed []account
	for _, u := range spec.Users {
		current := m.View().Auth.User(u.Name)
		stored := current != nil && string(current.PasswordHash()) == u.Hash
		if u.Hash != "" && !stored {
			changed = append(changed, account{name: u.Name, hash: u.Hash, roles: u.Roles})
		}
	}

	ctx, cancel := context.WithTimeout(ctx, specScanTime)
	defer cancel()
	var scan emptyPasswordScan
	if empty := scan.run(ctx, m.passwords.Check, changed).GetEmpty(); len(empty) > 0 {
		return fmt.Errorf("user %q: %w", empty[0], wanted.ErrEmptyPassword)
	}
	return nil
}

// An account is a user who has a password.
type account struct {
	name, hash string
	roles      []string
}

// A passwordCheck reports whether a password matches a hash.
type passwordCheck func(ctx context.Context, hash []byte, password string) (bool, error)

// An emptyPasswordScan compares hashes with the empty password, one at a time. It remembers the results, so that
// each run continues the previous one. The zero value is ready.
type emptyPasswordScan struct {
	mu      sync.Mutex      // held during a run
	isEmpty map[string]bool // by hash, only for the accounts of the last run
}

// run checks accounts until ctx is done.
func (s *emptyPasswordScan) run(ctx context.Context, check passwordCheck, accounts []account) *conclavepb.EmptyPasswordsResponse {
	s.mu.Lock()
	defer s.mu.Unlock()

	resp := &conclavepb.EmptyPasswordsResponse{}
	results := map[string]bool{}
	for _, a := range administratorsFirst(accounts) {
		if token.HashCost([]byte(a.hash)) > maxScannedCost {
			resp.Costly = append(resp.Costly, a.name)
			continue
		}

		empty, err := s.compare(ctx, check, a.hash)
		if err != nil { // the time is up, or the member is busy with logins
			resp.Remaining = append(resp.Remaining, a.name)
			continue
		}
		results[a.hash] = empty
		if empty {
			resp.Empty = append(resp.Empty, a.name)
		}
	}

	s.isEmpty = results
	return resp
}

func (s *emptyPasswordScan) compare(ctx context.Context, check passwordCheck, hash string) (bool, error) {
	if empty, known := s.isEmpty[hash]; known {
		return empty, nil
	}
	if err := ctx.Err(); err != nil {
		return false, err
	}
	return check(ctx, []byte(hash), "")
}

func administratorsFirst(accounts []account) []account {
	var administrators, others []account
	for _, a := range accounts {
		if slices.Contains(a.roles, auth.Root) {
			administrators = append(administrators, a)
		} else {
			others = append(others, a)
		}
	}
	return append(administrators, others...)
}
