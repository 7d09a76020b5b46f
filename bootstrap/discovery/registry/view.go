package registry

import (
	"cmp"
	"maps"
	"math"
	"slices"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// View is the registry at one point of its history. It never changes and is safe for concurrent
// use. So are the messages that it returns, which callers must not modify.
type View struct {
	tokens         map[string]*pb.DiscoveryToken
	index          uint64 // of the newest change
	bytes          int    // approximate size of all tokens
	earliestExpiry int64  // no token expires before this
}

// Index counts the changes so far.
func (v *View) Index() uint64 { return v.index }

// Token returns a token that has not expired. now is in seconds since 1970.
func (v *View) Token(path string, now int64) (t *pb.DiscoveryToken, ok bool) {
	t, ok = v.tokens[path]
	if !ok || t.GetExpires() < now {
		return nil, false
	}
	return t, true
}

// Tokens returns all tokens, by path.
func (v *View) Tokens() []*pb.DiscoveryToken {
	return slices.SortedFunc(maps.Values(v.tokens), func(a, b *pb.DiscoveryToken) int { return cmp.Compare(a.GetPath(), b.GetPath()) })
}

func newView() *View {
	return &View{tokens: make(map[string]*pb.DiscoveryToken), earliestExpiry: math.MaxInt64}
}

func (v *View) add(t *pb.DiscoveryToken) {
	v.remove(t.GetPath())
	v.tokens[t.GetPath()] = t
	v.bytes += tokenSize(t)
	v.earliestExpiry = min(v.earliestExpiry, t.GetExpires())
}

func (v *View) remove(path string) {
	if old, ok := v.tokens[path]; ok {
		v.bytes -= tokenSize(old)
		delete(v.tokens, path)
	}
}

func tokenSize(t *pb.DiscoveryToken) int {
	n := len(t.GetPath())
	for _, m := range t.GetMembers() {
		n += len(m.GetMember()) + len(m.GetValue())
	}
	return n
}
