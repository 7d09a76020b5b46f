package wanted

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/authpb"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// State is the content of a file.
type State struct {
	// Authentication says whether authentication should be on.
	Authentication bool
	Users          []User
	Roles          []Role
	// Limits are the rate limits. If the file has no such section, the existing limits stay, even with prune.
	Limits    []*conclavepb.Limit
	HasLimits bool
	// LoginRules stay too if the file has no such section.
	LoginRules    []*conclavepb.LoginRule
	HasLoginRules bool
	// Exact says that the users and roles above lose whatever else they have. Parse leaves it to the caller.
	Exact bool

	undeclaredRoles []roleRef // those that the file refers to, and so must exist

	// RootCanBeSetUp is not a part of the file. It says that the cluster's root has no password, and can get one.
	RootCanBeSetUp bool
	// withoutRootRole leaves it to a program for etcd to add the role root, which a user can have without that.
	withoutRootRole bool
}

// Closed returns the state with which a new cluster begins if it has the built-in CA: authentication is on, and the only
// user is root, who logs in by certificate.
func Closed() *State {
	return &State{Authentication: true, Users: []User{{Name: root, Roles: []string{root}}}, withoutRootRole: true}
}

// User is one user that should exist.
type User struct {
	Name string
	// Hash is the bcrypt hash of the password. It is empty for a user who logs in with a
	// certificate.
	Hash string
	// PasswordFile is a file on the host that has read the spec. That host sets Password to its content,
	// and the member derives Hash from it before Plan.
	PasswordFile, Password string
	Roles                  []string
	// KeepPassword says that the user must exist with a password, which stays as it is.
	KeepPassword bool
}

// hasPassword reports whether the file gives the user a password, in any form.
func (u User) hasPassword() bool { return u.Hash != "" || u.PasswordFile != "" || u.KeepPassword }

// Role is one role that should exist.
type Role struct {
	Name        string
	Permissions []*authpb.Permission
	Rights      []string // privileges, besides permissions

	nameOnly bool // the file has neither permissions nor rights for it, not even an empty list
}

// ErrRootCertificate means that authentication would be on, but nobody could log in as root.
var ErrRootCertificate = errors.New("the user root has no password-hash, and clients' certificates name no users here: nobody could log in as root; give root a password-hash, or the members --cluster-secret-file or --client-cert-auth")

// NeedsCertificates reports whether authentication would be on, and root could log in only with a
// certificate.
func (s *State) NeedsCertificates() bool {
	return s.Authentication && slices.ContainsFunc(s.Users, func(u User) bool { return u.Name == root && !u.hasPassword() })
}

// Digest identifies the content of a file, byte for byte. It is the first 16 digits that sha256sum
// prints.
func Digest(text []byte) string {
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:8])
}

// openEnd is etcd's range_end for everything from a key on.
const openEnd = "\x00"

// prefixEnd returns the first key after all those that begin with prefix.
func prefixEnd(prefix string) string {
	end := []byte(prefix)
	for i := len(end) - 1; i >= 0; i-- {
		if end[i] < 0xff {
			end[i]++
			return string(end[:i+1])
		}
	}
	return openEnd
}

func rangeText(p *authpb.Permission) string {
	key, end := string(p.GetKey()), string(p.GetRangeEnd())
	switch {
	case end == "":
		return fmt.Sprintf("key %q", key)
	case key == openEnd && end == openEnd:
		return "all keys"
	case prefixEnd(key) == end && end != openEnd:
		return fmt.Sprintf("prefix %q", key)
	case end == openEnd:
		return fmt.Sprintf("all keys from %q on", key)
	}
	return fmt.Sprintf("range from %q up to %q", key, end)
}
