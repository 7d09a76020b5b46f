package auth

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func hash(n int) TokenHash { return TokenHash{byte(n), byte(n >> 8), 1} }

func (b *fixture) issue(n int, user string, deadline int64) error {
	return b.IssueToken(hash(n), Token{User: user, Deadline: deadline}, b.Current().User(user).Credential(), 1)
}

func (b *fixture) hasToken(n int) bool {
	_, found := b.Current().Token(hash(n))
	return found
}

func TestToken_revokedWithCredential(t *testing.T) {
	b := newFixture(t)
	b.addUser("u")
	b.addUser("v")
	if err := b.issue(0, "u", 100); !errors.Is(err, ErrNotEnabled) {
		t.Errorf("while authentication is off: %v", err)
	}

	b.enable()
	for n, user := range []string{"u", "v", "u", Root} {
		must(t, b.issue(n, user, 100))
	}
	b.addRole("r")
	must(t, b.UserGrantRole(&pb.AuthUserGrantRoleRequest{User: "u", Role: "r"}))
	b.commit()
	b.Store = b.load()
	if !b.hasToken(0) || !b.hasToken(1) || !b.hasToken(2) || !b.hasToken(3) {
		t.Fatal("a token is gone after a restart")
	}

	must(t, b.UserChangePassword(&pb.AuthUserChangePasswordRequest{Name: "u", HashedPassword: hashed("new")}))
	if b.hasToken(0) || b.hasToken(2) || !b.hasToken(1) {
		t.Error("changing a password must revoke exactly that user's tokens")
	}

	must(t, b.UserDelete(&pb.AuthUserDeleteRequest{Name: "v"}))
	if b.hasToken(1) || !b.hasToken(3) {
		t.Error("deleting a user must revoke exactly that user's tokens")
	}

	must(t, b.Disable(nil))
	b.commit()
	b.Store = b.load()
	if b.Current().Tokens() != 0 || len(b.tokensOf) != 0 {
		t.Error("there are tokens while authentication is off")
	}
}

// A login that was checked against an old password gets no token.
func TestToken_ofAnOldCredential(t *testing.T) {
	b := newFixture(t)
	b.addUser("u")
	b.enable()
	checked := b.Current().User("u").Credential()
	must(t, b.UserChangePassword(&pb.AuthUserChangePasswordRequest{Name: "u", HashedPassword: hashed("new")}))
	if err := b.IssueToken(hash(1), Token{User: "u", Deadline: 9}, checked, 1); !errors.Is(err, ErrOldRevision) {
		t.Error(err)
	}
	must(t, b.UserDelete(&pb.AuthUserDeleteRequest{Name: "u"}))
	if err := b.IssueToken(hash(1), Token{User: "u", Deadline: 9}, checked, 1); !errors.Is(err, ErrFailed) {
		t.Error(err)
	}
}

func TestToken_bounds(t *testing.T) {
	b := newFixture(t)
	b.addUser("u")
	b.enable()
	for n := range maxUserTokens + 50 {
		must(t, b.issue(n, "u", int64(1000+n)))
	}
	if b.Current().Tokens() != maxUserTokens || b.hasToken(49) || !b.hasToken(50) {
		t.Errorf("%d tokens; those that expire first must be evicted", b.Current().Tokens())
	}

	b.RenewTokens([]TokenHash{hash(50), hash(7)}, 90_000, 1)
	if b.hasToken(7) {
		t.Error("a renewal restored an evicted token")
	}

	b.RenewTokens(nil, 0, sweepInterval+1090) // those up to 1090 have expired
	if b.Current().Tokens() != 1 || !b.hasToken(50) {
		t.Errorf("%d tokens after those that expired were dropped", b.Current().Tokens())
	}

	b.commit()
	if got, want := dumpView(t, b.load().View()), dumpView(t, b.View()); got != want {
		t.Errorf("the file holds\n%s\ninstead of\n%s", got, want)
	}
}
