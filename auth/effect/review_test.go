package effect

import (
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	etcd "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/wanted"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

const (
	seededStates = 1000
	secretHash   = "the-hash-of-a-password"
)

// awkwardNames need quotes or an encoding in YAML.
var awkwardNames = []string{
	"null", "~", "007", "a: b", "#a", "!a", "*a", "<<", "- a", "a, b]", " a ", "a\r\nb\n", `"a\`, "\x1b[2J\x7f",
	"\u00a0a", "\u201ca\u201d", "\ufeffa\u0085\u2028", "é😀\ufffd", "a\xff",
}

// seededState returns a member's state, and that state as a command reads it.
func seededState(t *testing.T, seed uint64) (actual, listed *State) {
	t.Helper()
	r := rand.New(rand.NewPCG(seed, 0))
	actual = cluster(t)
	try := func(requests ...proto.Message) {
		if after, err := actual.After(Changes(requests...)); err == nil {
			actual = &State{Auth: after.Auth, Rules: after.Rules}
		}
	}

	name := awkwardNames[r.IntN(len(awkwardNames))]
	user := &etcd.AuthUserAddRequest{
		Name: name, HashedPassword: base64.StdEncoding.EncodeToString([]byte(secretHash)),
		Options: &authpb.UserAddOptions{NoPassword: r.IntN(2) == 0},
	}
	try(user, addRole(name), grantRole(name, name), permit(name, authpb.Permission_Type(r.IntN(3)), name, ""))
	try(&pb.LoginRuleChange{Set: &pb.LoginRule{
		Name: "0", User: name, Issuer: "https://issuer.example", Audience: name, Claims: map[string]string{name: name},
		LifetimeSeconds: r.Int64N(1e6), MaxCertificates: r.Uint32N(3), AllowRoot: r.IntN(2) == 0, KeyUrl: "https://keys.example/#a",
	}})

	for range r.IntN(200) {
		try(randomRequest(r, actual))
	}
	if r.IntN(30) == 0 {
		try(permit("r1", 7, "a", "b")) // an unknown type
	}

	store := actual.Auth.Fork()
	for _, subject := range []*pb.LimitSubject{
		{Of: &pb.LimitSubject_User{User: name}}, {Of: &pb.LimitSubject_Role{Role: "r2"}}, {Of: &pb.LimitSubject_Role{Role: auth.Root}},
		{Of: &pb.LimitSubject_Prefix{Prefix: []byte(name[1:])}},
	} {
		store.SetLimit(&pb.Limit{Subject: subject, Reads: r.Uint64N(2), Writes: r.Uint64N(2), Bytes: r.Uint64N(2), ReportOnly: r.IntN(2) == 0})
	}
	actual.Auth, _ = store.Freeze()
	for range 5 { // a limit can outlast its role
		try(randomRequest(r, actual))
	}

	view, err := ViewOf(List(actual.Auth))
	if err != nil {
		t.Fatal(err)
	}
	return actual, &State{Auth: view, Rules: actual.Rules}
}

// oracle asks auth.Authorize about a member's state, one key at a time.
type oracle struct{ view *auth.View }

func (o oracle) may(user, method string, request any) bool {
	return auth.Authorize(o.view, &auth.Identity{User: user, Revision: auth.Certified}, method, request, nil) == nil
}

func (o oracle) mayIssue(user, subject string) bool {
	return o.may(user, pb.PKI_Issue_FullMethodName, &pb.IssueRequest{Profile: "client", Cn: subject})
}

func (o oracle) administers(user string) bool {
	return o.may(user, etcd.Auth_UserList_FullMethodName, nil)
}

// decisions returns one result for a privilege, or one for each key interval that the permissions can form.
func (o oracle) decisions(user string, q Query) (list []bool) {
	switch {
	case q.Certificate != nil:
		return []bool{o.mayIssue(user, q.Certificate.GetCn())}
	case q.Right == auth.Renew:
		return []bool{o.mayIssue(user, user)}
	case q.Right == auth.Backup:
		return []bool{o.may(user, etcd.Maintenance_Snapshot_FullMethodName, nil)}
	}

	for _, bound := range slices.Concat(modelBounds, awkwardNames) {
		for _, key := range []string{bound, bound + "\x00"} {
			beforeEnd := string(q.End) == firstKey || key < string(q.End)
			inRange := key > string(q.Key) && beforeEnd
			switch {
			case key != string(q.Key) && !inRange:
			case q.Write:
				list = append(list, o.may(user, etcd.KV_Put_FullMethodName, &etcd.PutRequest{Key: []byte(key)}))
			default:
				list = append(list, o.may(user, etcd.KV_Range_FullMethodName, &etcd.RangeRequest{Key: []byte(key)}))
			}
		}
	}
	return list
}

// expectedFacts returns the facts that WhoCan must report about a user.
func (o oracle) expectedFacts(user string, q Query, rules []*pb.LoginRule) (facts []string) {
	decisions := o.decisions(user, q)
	all := !slices.Contains(decisions, false)
	if all {
		facts = append(facts, "all")
	} else if slices.Contains(decisions, true) {
		facts = append(facts, "some")
	}
	reads := q.Key != nil && !q.Write
	if reads && !all && o.may(user, etcd.Maintenance_Snapshot_FullMethodName, nil) {
		facts = append(facts, "snapshot")
	}
	if facts == nil {
		return nil
	}

	for _, issuer := range o.view.Users() {
		if issuer != user && !o.administers(issuer) && o.mayIssue(issuer, user) {
			facts = append(facts, "issuer "+issuer)
		}
	}
	for _, r := range rules {
		usable := q.Key != nil || q.Right == auth.Backup
		if o.administers(user) {
			usable = r.GetAllowRoot()
		}
		if r.GetUser() == user && usable {
			facts = append(facts, "rule "+r.GetName())
		}
	}
	return facts
}

func factsOf(h Holder) (facts []string) {
	if h.Extent == ExtentAll || h.Extent == ExtentSome {
		facts = append(facts, string(h.Extent))
	}
	if h.BySnapshot {
		facts = append(facts, "snapshot")
	}
	for _, issuer := range h.Issuers {
		facts = append(facts, "issuer "+issuer.User)
	}
	for _, r := range h.Rules {
		facts = append(facts, "rule "+r.GetName())
	}
	return facts
}

func TestWhoCan_agreesWithAuthorize(t *testing.T) {
	questions := []Query{{Right: auth.Backup}, {Right: auth.Renew}, {Certificate: &pb.IssueRequest{Profile: "client", Cn: "app-1"}}}
	for _, keys := range [][2]string{{"a", ""}, {"a0", ""}, {"a", "b"}, {"a/", "a0"}, {"\xff", firstKey}, {firstKey, firstKey}} {
		key, end := []byte(keys[0]), []byte(keys[1])
		questions = append(questions, Query{Key: key, End: end}, Query{Key: key, End: end, Write: true})
	}

	seen := map[string]int{}
	for seed := range uint64(seededStates) {
		actual, listed := seededState(t, seed)
		o := oracle{actual.Auth.Enforced()}
		for _, q := range questions {
			holders := listed.WhoCan(q)
			for _, user := range actual.Auth.Users() {
				h := find(holders, func(h Holder) bool { return h.User == user })
				want := o.expectedFacts(user, q, actual.Rules)
				allowed := want != nil
				named := h.User != ""
				explained := len(h.Grants) > 0
				if !slices.Equal(factsOf(h), want) || named != allowed || explained != allowed {
					t.Fatalf("seed %d, %+v, user %q: got %+v, want %q", seed, q, user, h, want)
				}
				for _, fact := range want {
					seen[strings.Fields(fact)[0]]++
				}
			}
		}
	}

	t.Log(seen)
	// The five kinds are all, some, snapshot, issuer and rule.
	if len(seen) != 5 {
		t.Error("some kinds of access never occurred")
	}
}

// Applying an export changes nothing, and pruning removes only what the export reports as omitted.
func TestExport_appliesWithoutAStep(t *testing.T) {
	removed := map[string]int{}
	for seed := range uint64(seededStates) {
		actual, listed := seededState(t, seed)
		file, omitted := listed.Export(actual.Auth.Limits().All())
		want, err := wanted.Parse([]byte(file))
		if err != nil || strings.Contains(file, secretHash) {
			t.Fatalf("seed %d: %v\n%s", seed, err, file)
		}

		for prune, expected := range map[bool]int{false: 0, true: len(omitted)} {
			steps, err := wanted.Plan(actual.Auth, want, prune)
			steps = wanted.WithLoginRules(steps, actual.Rules, want, prune, 0)
			if err != nil || len(steps) != expected {
				t.Fatalf("seed %d, prune %t: steps %v, omitted %q, error %v\n%s", seed, prune, steps, omitted, err, file)
			}
			for _, step := range steps {
				removed[fmt.Sprintf("%T", step.Request)]++
			}
		}
	}

	t.Log(removed)
	if len(removed) != 3 {
		t.Error("want omitted limits, login rules and permissions, and nothing else")
	}
}

func TestExport_unknownLoginRules(t *testing.T) {
	s := cluster(t)
	s.NoInventory = errors.New("timeout")
	if file, omitted := s.Export(nil); strings.Contains(file, "login-rules") || len(omitted) != 1 {
		t.Errorf("omitted %q from:\n%s", omitted, file)
	}
}

func TestViewOf_permissionsOnOneRange(t *testing.T) {
	role := &pb.AccessRole{Name: "r", Permissions: []*pb.AccessPermission{{Key: []byte("a"), Write: true}, {Key: []byte("a"), Read: true}}}
	view, err := ViewOf(&pb.AccessListResponse{Roles: []*pb.AccessRole{role}})
	if got := view.Role("r").Permissions(); err != nil || got[0].GetPermType() != authpb.Permission_READWRITE {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestWhoCan_obtainedCredentials(t *testing.T) {
	s := cluster(t, addUser("app"), addUser("dave"), addRole("r"), grantRole("app", "r"), &pb.GrantRightRequest{Role: "r", Right: auth.Backup})
	revoked := issued("1", "app", "dave", "")
	revoked.Revoked = 60
	expired := issued("2", "app", "dave", "")
	expired.NotAfter = 60
	s.Certificates = []*pb.CertificateRecord{
		revoked, expired,
		issued("3", "app", "app", "2"), // a renewal
		issued("4", "app", "root", ""),
		issued("5", "other", "dave", ""),
		issued("6", "root", "deleted, join token 1f", ""),
	}
	s.JoinTokens = []*pb.JoinToken{{User: "app", By: "erin", NotAfter: 200}, {User: "app", By: "erin", NotAfter: 200, Used: 60}}

	var got []string
	for _, h := range s.WhoCan(Query{Right: auth.Backup}) {
		for _, o := range h.Obtained {
			for _, c := range o.Certificates {
				got = append(got, o.User+" has "+c.GetSerial()+" of "+h.User)
			}
			for range o.JoinTokens {
				got = append(got, o.User+" has a token of "+h.User)
			}
		}
	}
	if want := []string{"dave has 3 of app", "erin has a token of app", "deleted has 6 of root"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
