package effect

import (
	"math/rand/v2"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	etcd "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

var (
	modelUsers  = []string{"app-1", "app-2", "dave", "erin"}
	modelRules  = []string{"ci", "web"}
	modelBounds = []string{"\x00", "a", "a\x00", "a/", "a0", "b", "\xff"}
)

func randomRequest(r *rand.Rand, state *State) proto.Message {
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	user := pick(modelUsers...)
	role := pick("r1", "r2", "r3", "r1", "r2", "r3", auth.Root)
	key := pick(modelBounds...)
	end := pick("", pick(modelBounds...), pick(modelBounds...))
	right := pick(auth.Backup, auth.Renew, "issue client app-* max 1", "issue client app-* max 2", "issue client * max 1")

	frequent := []proto.Message{
		addUser(user), addRole(role), grantRole(user, role), permit(role, authpb.Permission_Type(r.IntN(3)), key, end),
		&etcd.AuthUserRevokeRoleRequest{Name: user, Role: pick(role, auth.Root)},
		&etcd.AuthRoleRevokePermissionRequest{Role: role, Key: []byte(key), RangeEnd: []byte(end)},
		&pb.GrantRightRequest{Role: role, Right: right}, &pb.RevokeRightRequest{Role: role, Right: right},
	}
	rare := []proto.Message{
		deleteUser(user), &etcd.AuthRoleDeleteRequest{Role: role}, &etcd.AuthUserChangePasswordRequest{Name: user},
		setRule(pick(modelRules...), user, pick("x", "y")), &pb.LoginRuleChange{Remove: pick(modelRules...)},
		&etcd.AuthDisableRequest{},
	}

	switch {
	case !state.Auth.Enabled():
		return &etcd.AuthEnableRequest{}
	case r.IntN(6) == 0:
		return rare[r.IntN(len(rare))]
	}
	return frequent[r.IntN(len(frequent))]
}

// A probe is a request, with a function that reports whether an Access allows it.
type probe struct {
	method    string
	request   proto.Message
	allowedBy func(Access) bool
}

// probes returns a request for each privilege, and for a key in each interval that the bounds can form.
func probes() []probe {
	list := []probe{
		{etcd.Auth_UserList_FullMethodName, nil, func(a Access) bool { return a.Administer }},
		{etcd.Maintenance_Snapshot_FullMethodName, nil, func(a Access) bool { return slices.Contains(a.Rights, auth.Backup) }},
	}
	for _, bound := range modelBounds {
		for _, key := range []string{bound, bound + "\x00"} {
			containsKey := func(s Span) bool { return s.From <= key && (s.To == "" || key < s.To) }
			reads := func(a Access) bool { return slices.ContainsFunc(a.Read, containsKey) }
			writes := func(a Access) bool { return slices.ContainsFunc(a.Write, containsKey) }
			list = append(list,
				probe{etcd.KV_Range_FullMethodName, &etcd.RangeRequest{Key: []byte(key)}, reads},
				probe{etcd.KV_Put_FullMethodName, &etcd.PutRequest{Key: []byte(key)}, writes})
		}
	}
	return list
}

// model compares effects with the decisions of auth.Authorize.
type model struct {
	*Effect
	t        *testing.T
	request  proto.Message
	findings []*pb.AccessFinding
	changes  map[string]int // decisions that changed, by method
}

func (m *model) check(user, method string, request proto.Message, gained, lost bool) {
	m.t.Helper()
	id := &auth.Identity{User: user, Revision: auth.Certified}
	allowedBefore := auth.Authorize(m.before.Auth, id, method, request, nil) == nil
	allowedAfter := auth.Authorize(m.after.Auth, id, method, request, nil) == nil
	if gained != (allowedAfter && !allowedBefore) || lost != (allowedBefore && !allowedAfter) {
		m.t.Fatalf("%T{%[1]v}: %s {%v} of %s: allowed before %t, after %t; announced gain %t, loss %t",
			m.request, method, request, user, allowedBefore, allowedAfter, gained, lost)
	}
	if allowedBefore == allowedAfter {
		return
	}

	m.changes[method]++
	kind := map[bool]string{true: KindGain, false: KindLoss}[allowedAfter]
	reportsChange := func(f *pb.AccessFinding) bool {
		return f.GetKind() == kind && (f.GetUser() == user || m.disablesAuth())
	}
	if !slices.ContainsFunc(m.findings, reportsChange) {
		m.t.Fatalf("%T{%[1]v}: no finding about the %s of %s", m.request, kind, user)
	}
}

func find[T any](list []T, match func(T) bool) (found T) {
	if i := slices.IndexFunc(list, match); i >= 0 {
		return list[i]
	}
	return found
}

func (m *model) checkUser(user string) {
	c := find(m.Users, func(c UserChange) bool { return c.Name == user })
	for _, p := range probes() {
		m.check(user, p.method, p.request, p.allowedBy(c.Gained), p.allowedBy(c.Lost))
	}

	const issue = pb.PKI_Issue_FullMethodName
	if !hasIssueRight(m.before.Auth, user) && !hasIssueRight(m.after.Auth, user) { // an issue privilege may cover the user's own name
		own := &pb.IssueRequest{Profile: "client", Cn: user}
		m.check(user, issue, own, slices.Contains(c.Gained.Rights, auth.Renew), slices.Contains(c.Lost.Rights, auth.Renew))
	}

	if c.Gained.Administer || c.Lost.Administer || c.Deleted { // these imply all other changes
		return
	}
	issuer := find(m.Issuers, func(c IssuerChange) bool { return c.Name == user })
	for _, subject := range m.before.Auth.Users() {
		if subject != user && m.after.Auth.User(subject) != nil {
			r := &pb.IssueRequest{Profile: "client", Cn: subject}
			m.check(user, issue, r, slices.Contains(issuer.Gained, subject), slices.Contains(issuer.Lost, subject))
		}
	}
}

func (m *model) checkRule(name string) {
	works := func(s *State) bool { // no rule of the model allows an administrator
		id := &auth.Identity{User: s.rule(name).GetUser(), Revision: auth.Certified}
		return auth.Authorize(s.Auth, id, etcd.Maintenance_Status_FullMethodName, nil, nil) == nil &&
			auth.Authorize(s.Auth, id, etcd.Auth_UserList_FullMethodName, nil, nil) != nil
	}
	c := find(m.Rules, func(c RuleChange) bool { return c.Before.GetName() == name || c.After.GetName() == name })
	if worked := works(m.before); worked != works(m.after) || c.Worked != c.Works {
		m.changes["login"]++
		if c.Worked != worked || c.Works != works(m.after) {
			m.t.Fatalf("%T{%[1]v}: rule %s worked: %t; announced %+v", m.request, name, worked, c)
		}
	}
}

func TestCompare_agreesWithAuthorize(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	state := cluster(t)
	m := &model{t: t, changes: map[string]int{}}

	for applied := 0; applied < 1000; {
		m.request = randomRequest(r, state)
		after, err := state.After(Changes(m.request))
		if err != nil {
			continue
		}

		applied++
		m.Effect = compare(state, after, asRoot)
		m.findings = m.Effect.findings()
		for _, user := range append(state.Auth.Users(), after.Auth.Users()...) {
			m.checkUser(user)
		}
		for _, rule := range modelRules {
			m.checkRule(rule)
		}

		state = &State{Auth: after.Auth, Rules: after.Rules}
	}

	t.Log(m.changes)
	// The six kinds are UserList, Snapshot, Range, Put, Issue and login.
	if len(m.changes) != 6 {
		t.Errorf("some kinds of decisions never changed: %v", m.changes)
	}
}
