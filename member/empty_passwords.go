package member

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/token"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// storedScanTime is how long EmptyPasswords starts new comparisons. Only bcrypt can tell whether a password is empty.
const storedScanTime = 3 * time.Second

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
		if token.IsCostly([]byte(a.hash)) {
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
