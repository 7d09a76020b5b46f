package auth

import (
	"context"
	"math"
)

// Root is the name of the role whose users may do everything, and of the user who must have it.
const Root = "root"

// Certified is the Revision of an identity from a certificate. The certificate proves it with each
// request, so it is never old.
const Certified = math.MaxUint64

// Identity is the caller of a request, as a token or a certificate proves it.
type Identity struct {
	// User is the caller's name. The user need not exist.
	User string
	// Revision is Certified, or the auth revision of the last change of this user's permissions or
	// credentials that the member knew when it checked the token.
	Revision uint64

	binding *certBinding // only from View.Certify
}

// certBinding ties a certificate to one user. The user may be deleted and added again while a request waits or a stream runs.
type certBinding struct {
	user        *User // when the request arrived; nil if there was none
	currentName func() string
}

// Certify returns the identity of a request whose certificate names a user. Call it on a View that was obtained before
// the name. names must return the name again for as long as the certificate identifies that user.
func (v *View) Certify(name string, names func() string) *Identity {
	certified := &struct { // one allocation
		id Identity
		p  certBinding
	}{Identity{User: name, Revision: Certified}, certBinding{v.User(name), names}}
	certified.id.binding = &certified.p
	return &certified.id
}

// staleCertificate reports whether id is from a certificate that does not identify u.
func (id *Identity) staleCertificate(u *User) bool {
	return id.binding != nil && u != id.binding.user && id.binding.currentName() != id.User
}

// Stamp returns the Revision with which id goes into the log, where a certificate cannot be checked. For a certificate,
// that is Certified minus the user's Credential, so that Authorize refuses it for a later user of the same name.
// Members below feature level 7 would allow it.
func (v *View) Stamp(id *Identity) uint64 {
	switch u := v.User(id.User); {
	case id.binding == nil:
		return id.Revision
	case u == nil || id.staleCertificate(u):
		return 0
	default:
		return Certified - u.credentialRev
	}
}

// stampedBefore reports whether id has a Revision from Stamp that is older than u's Credential.
func (id *Identity) stampedBefore(u *User) bool {
	return id.Revision != Certified && Certified-id.Revision < u.credentialRev
}

type identityKey struct{}

// NewContext returns ctx with the caller's identity, which must not be changed afterwards.
func NewContext(ctx context.Context, id *Identity) context.Context {
	return context.WithValue(ctx, identityKey{}, id)
}

// FromContext returns the caller's identity, nil if the caller proved none.
func FromContext(ctx context.Context) *Identity {
	id, _ := ctx.Value(identityKey{}).(*Identity)
	return id
}

type memberKey struct{}

// AsMember returns ctx for a member's own request, such as a health check. Such a request is always
// authorized.
func AsMember(ctx context.Context) context.Context {
	return context.WithValue(ctx, memberKey{}, true)
}

// IsMember reports whether ctx comes from AsMember.
func IsMember(ctx context.Context) bool {
	return ctx.Value(memberKey{}) != nil
}

type userRequiredKey struct{}

// WithUserRequired returns ctx for a caller who has no access while authentication is disabled, or while
// identified returns false. Either can begin between the arrival of a request and its authorization.
func WithUserRequired(ctx context.Context, identified func() bool) context.Context {
	return context.WithValue(ctx, userRequiredKey{}, identified)
}

// LacksUser reports whether ctx comes from WithUserRequired, and its caller now has no access.
func LacksUser(ctx context.Context, v *View) bool {
	identified, required := ctx.Value(userRequiredKey{}).(func() bool)
	return required && (!v.enabled || !identified())
}

type sourceKey struct{}

// WithSource returns ctx with the source of a request. Any string that tells sources of logins apart will do.
func WithSource(ctx context.Context, source string) context.Context {
	return context.WithValue(ctx, sourceKey{}, source)
}

// SourceOf returns the source from WithSource, "" without one.
func SourceOf(ctx context.Context) string {
	source, _ := ctx.Value(sourceKey{}).(string)
	return source
}
