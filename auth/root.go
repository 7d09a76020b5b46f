package auth

import (
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A cluster with the built-in CA begins with the user root, who logs in by certificate. Programs for etcd expect to add
// that user themselves, often with a password. They still can, until root has a password.

// IsRootWithoutPassword reports whether a name is that of the user root, and that user exists without a password.
func (v *View) IsRootWithoutPassword(name string) bool {
	u := v.User(name)
	return name == Root && u != nil && !u.HasPassword()
}

// AddRootAgain is UserAdd for a user that IsRootWithoutPassword. The user keeps its roles and certificates.
func (s *Store) AddRootAgain(r *pb.AuthUserAddRequest) error {
	if r.GetOptions().GetNoPassword() {
		return nil
	}
	return s.GiveRootPassword(&pb.AuthUserChangePasswordRequest{Name: Root, HashedPassword: r.GetHashedPassword()})
}

// GiveRootPassword is UserChangePassword for a user that IsRootWithoutPassword.
func (s *Store) GiveRootPassword(r *pb.AuthUserChangePasswordRequest) error {
	next := *s.Current().User(Root)
	next.options = &authpb.UserAddOptions{}
	return s.setPassword(next, r.GetHashedPassword())
}
