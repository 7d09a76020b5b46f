package registrant

import "context"

// Member has the fields of bootstrap.Self. A registration has no client URLs.
type Member struct {
	Name       string
	PeerURLs   []string
	ClientURLs []string
}

// Registry is the state of one discovery URL or token.
type Registry struct {
	// Local reports whether the service is on loopback.
	Local bool
	// Size is the number of initial members, and Members are those that have registered.
	Size    int
	Members []Member
}

// Full reports whether no further member can register.
func (r Registry) Full() bool { return len(r.Members) >= r.Size }

// A Chooser returns the member that a lookup is for. After an error, the lookup registers nothing.
type Chooser func(Registry) (Member, error)

type chooserKey struct{}

// WithChooser returns a context whose lookups call choose.
func WithChooser(ctx context.Context, choose Chooser) context.Context {
	return context.WithValue(ctx, chooserKey{}, choose)
}

// ChooserOf returns the Chooser of a context, or nil.
func ChooserOf(ctx context.Context) Chooser {
	choose, _ := ctx.Value(chooserKey{}).(Chooser)
	return choose
}
