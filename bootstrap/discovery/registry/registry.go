package registry

import (
	"maps"
	"math"
	"slices"

	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Bounds of the registry. A used token has a few hundred bytes.
const (
	maxTokens  = 4096
	maxMembers = 2 * MaxSize // late members see from the order that the cluster is full
	maxBytes   = 8 << 20     // of all tokens
)

// Registry is the registry as its writer sees it. It is not safe for concurrent use.
type Registry struct {
	view    *View    // the last frozen state
	draft   *View    // a copy of view with this batch's changes; nil: none yet
	changes *Changes // of this batch
}

// View returns the last frozen state.
func (r *Registry) View() *View { return r.view }

// Freeze ends the batch. The returned View never changes again. The Changes update the bucket
// from the previous View to this one; they are nil if nothing changed.
func (r *Registry) Freeze() (*View, *Changes) {
	if r.draft == nil {
		return r.view, nil
	}
	changes := r.changes
	changes.index = r.draft.index
	r.view, r.draft, r.changes = r.draft, nil, nil
	return r.view, changes
}

// Apply executes one command. An error that wraps ErrUnknownCommand must stop the process. Any
// other error is the command's result, the same on every member. The command has then changed
// nothing except that expired tokens are gone.
func (r *Registry) Apply(cmd []byte) error {
	c, err := decode(cmd)
	if err != nil {
		return err
	}
	r.dropExpired(c.GetNow())
	switch k := c.GetKind().(type) {
	case *pb.RegistryCommand_SetSize:
		return r.setSize(k.SetSize)
	case *pb.RegistryCommand_Register:
		return r.register(k.Register)
	case *pb.RegistryCommand_Unregister:
		return r.remove(k.Unregister)
	}
	return ErrUnknownCommand
}

func (r *Registry) setSize(c *pb.SetTokenSize) error {
	if err := checkToken(c.GetToken()); err != nil {
		return err
	}
	if c.GetSize() < 1 || c.GetSize() > MaxSize {
		return invalid("the cluster size is %d; it must be 1 to %d", c.GetSize(), MaxSize)
	}

	old := r.current().tokens[c.GetToken()]
	switch {
	case old.GetSize() == c.GetSize():
		return nil
	case len(old.GetMembers()) > 0:
		return ErrInUse
	case old == nil && !r.evictIfFull():
		return ErrFull
	}

	t := &pb.DiscoveryToken{Path: c.GetToken(), Size: c.GetSize(), Expires: c.GetExpires(), Created: old.GetCreated()}
	r.put(t)
	if old == nil {
		t.Created = t.Modified
	}
	return nil
}

// register adds a member at the end of the order. A member that registers again with the same
// values was started a second time. This is allowed until the token has a complete cluster.
// After that the cluster may run, and a member that lost its data must not join it under its
// old id.
func (r *Registry) register(c *pb.RegisterMember) error {
	if err := checkMember(c.GetMember(), c.GetValue()); err != nil {
		return err
	}

	old := r.current().tokens[c.GetToken()]
	if old == nil {
		return ErrNoToken
	}
	if m := find(old, c.GetMember()); m != nil {
		if m.GetValue() == c.GetValue() && len(old.GetMembers()) < int(old.GetSize()) {
			return nil
		}
		return ErrExists
	}
	if len(old.GetMembers()) >= maxMembers || r.current().bytes+len(c.GetValue()) > maxBytes {
		return ErrFull
	}

	t := cloneToken(old)
	m := &pb.DiscoveryMember{Member: c.GetMember(), Value: c.GetValue()}
	t.Members = append(t.Members, m)
	r.put(t)
	m.Created = t.Modified
	return nil
}

func (r *Registry) remove(c *pb.RemoveRegistration) error {
	old := r.current().tokens[c.GetToken()]
	switch {
	case old == nil:
		return ErrNoToken
	case c.GetMember() == "":
		r.deleteToken(c.GetToken())
		return nil
	case find(old, c.GetMember()) == nil:
		return ErrNoMember
	}
	t := cloneToken(old)
	t.Members = slices.DeleteFunc(t.Members, func(m *pb.DiscoveryMember) bool { return m.GetMember() == c.GetMember() })
	r.put(t)
	return nil
}

// cloneToken returns a copy of a token whose member list may be modified.
func cloneToken(t *pb.DiscoveryToken) *pb.DiscoveryToken {
	return &pb.DiscoveryToken{
		Path: t.GetPath(), Size: t.GetSize(), Expires: t.GetExpires(), Created: t.GetCreated(),
		Members: slices.Clone(t.GetMembers()),
	}
}

func find(t *pb.DiscoveryToken, member string) *pb.DiscoveryMember {
	for _, m := range t.GetMembers() {
		if m.GetMember() == member {
			return m
		}
	}
	return nil
}

// evictIfFull deletes the oldest unused token if there are too many. So tokens that nobody uses do
// not block new clusters.
func (r *Registry) evictIfFull() bool {
	v := r.current()
	if len(v.tokens) < maxTokens {
		return true
	}
	var oldest *pb.DiscoveryToken
	for _, t := range v.tokens {
		if len(t.GetMembers()) == 0 && (oldest == nil || t.GetCreated() < oldest.GetCreated()) {
			oldest = t
		}
	}
	if oldest == nil {
		return false
	}
	r.deleteToken(oldest.GetPath())
	return true
}

// dropExpired deletes the tokens that expired before now.
func (r *Registry) dropExpired(now int64) {
	if now <= r.current().earliestExpiry {
		return
	}

	var expired []string
	for path, t := range r.current().tokens {
		if t.GetExpires() < now {
			expired = append(expired, path)
		}
	}
	slices.Sort(expired) // all members delete them in the same order
	for _, path := range expired {
		r.deleteToken(path)
	}

	d := r.openDraft()
	d.earliestExpiry = math.MaxInt64
	for _, t := range d.tokens {
		d.earliestExpiry = min(d.earliestExpiry, t.GetExpires())
	}
}

// current is the state with this batch's changes so far.
func (r *Registry) current() *View {
	if r.draft != nil {
		return r.draft
	}
	return r.view
}

// openDraft returns the draft of the next view, and creates it if there is none.
func (r *Registry) openDraft() *View {
	if r.draft == nil {
		v := *r.view
		v.tokens = maps.Clone(v.tokens)
		r.draft = &v
		r.changes = &Changes{tokens: make(map[string]*pb.DiscoveryToken)}
	}
	return r.draft
}

// put stores a token at the next index.
func (r *Registry) put(t *pb.DiscoveryToken) {
	d := r.openDraft()
	d.index++
	t.Modified = d.index
	d.add(t)
	r.changes.tokens[t.GetPath()] = t
}

func (r *Registry) deleteToken(path string) {
	d := r.openDraft()
	d.index++
	d.remove(path)
	r.changes.tokens[path] = nil
}
