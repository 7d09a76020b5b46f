package member

import (
	"errors"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth/token"
)

func TestPasswords_neverEmptyByAccident(t *testing.T) {
	parallelUnlessShort(t)
	m := startClusterWith(t, 1, func(*Config) {})[0]
	m.passwords = token.NewPasswords(token.MinCost)
	const hash = "aGFzaA=="

	for r, want := range map[*pb.AuthUserAddRequest]error{
		{Name: "hash", HashedPassword: hash}:                  ErrPasswordHashOnly,
		{Name: "both", Password: "old", HashedPassword: hash}: nil,
		{Name: "empty"}: nil,
		{Name: "certificate", HashedPassword: hash, Options: &authpb.UserAddOptions{NoPassword: true}}: nil,
	} {
		if _, err := m.UserAdd(testContext(t), r); !errors.Is(err, want) {
			t.Errorf("add %s: %v, want %v", r.Name, err, want)
		}
	}

	for r, want := range map[*pb.AuthUserChangePasswordRequest]error{
		{Name: "both"}:                       ErrPasswordEmpty,
		{Name: "both", Password: "\x00\x00"}: ErrPasswordEmpty,
		{Name: "both", HashedPassword: hash}: ErrPasswordHashOnly,
		{Name: "empty", Password: " "}:       nil,
	} {
		if _, err := m.UserChangePassword(testContext(t), r); !errors.Is(err, want) {
			t.Errorf("change %v: %v, want %v", r, err, want)
		}
	}

	if ok, err := m.passwords.Check(testContext(t), m.AuthView().User("both").PasswordHash(), "old"); !ok {
		t.Errorf("a refused change replaced the password: %v", err)
	}
}
