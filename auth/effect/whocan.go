package effect

import (
	"errors"
	"maps"
	"slices"

	etcd "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/auth"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// Extent says how much of the access in a Query a user has.
type Extent string

// The extents. A user has a single key or a right either completely or not at all.
const (
	ExtentAll  Extent = "all"
	ExtentSome Extent = "some"
	ExtentNone Extent = "none"
)

// A Query is about a right, about issuing a certificate, or else about keys.
type Query struct {
	Right       string // one of auth.Rights
	Certificate *pb.IssueRequest

	Key, End []byte // as in etcd's requests
	Write    bool
}

// A Holder is a user who has access.
type Holder struct {
	User   string
	Extent Extent
	// BySnapshot says that the user lacks permission to read all the keys, but can save a snapshot with them.
	// Only then can Extent be ExtentNone.
	BySnapshot bool
	Grants     []Grant
	// Issuers and Rules are the ways to obtain the user's certificate without the role root.
	Issuers []Issuer
	Rules   []*pb.LoginRule
	// Obtained has the user's certificates and join tokens that others may already hold, whatever their rights are now.
	// It omits users with the role root, who are holders themselves.
	Obtained []Obtained
}

// An Issuer is a user who can issue the certificate of another.
type Issuer struct {
	User   string
	Grants []Grant
}

// WhoCan returns the users who have some access while authentication is enabled, sorted by name.
// auth.Authorize makes every decision; the grants only explain it.
func (s *State) WhoCan(q Query) (holders []Holder) {
	v := s.Auth.Enforced()
	var candidates []string
	if !errors.Is(s.NoInventory, ErrNoCA) {
		candidates = issuers(v, v, v.Users())
	}

	obtained := s.obtainedByNonRoot()
	for _, name := range v.Users() {
		h := principal{v, name}.evaluate(q)
		if h.Extent == ExtentNone && !h.BySnapshot {
			continue
		}
		h.Issuers = issuersOf(v, name, candidates)
		h.Obtained = obtainedFor(name, obtained)

		// A certificate from a login cannot request others, but root can create a credential that can.
		requestsCertificate := q.Certificate != nil || q.Right == auth.Renew
		if !requestsCertificate || isRoot(v.User(name)) {
			h.Rules = s.rulesOf(name)
		}
		holders = append(holders, h)
	}
	return holders
}

func issuersOf(v *auth.View, user string, candidates []string) (list []Issuer) {
	certificate := &pb.IssueRequest{Profile: "client", Cn: SubjectOf(user)}
	for _, name := range candidates {
		if name == user {
			continue
		}
		if h := (principal{v, name}).issue(certificate); h.Extent == ExtentAll {
			list = append(list, Issuer{User: name, Grants: h.Grants})
		}
	}
	return list
}

// obtainedByNonRoot returns what each requester without the role root has obtained, sorted by name. That includes
// deleted users, but not the cluster secret.
func (s *State) obtainedByNonRoot() (list []Obtained) {
	requesters := map[string]bool{}
	for _, c := range s.Certificates {
		requesters[requesterOf(c)] = true
	}
	for _, t := range s.JoinTokens {
		requesters[t.GetBy()] = true
	}

	l := s.lineage()
	for _, name := range slices.Sorted(maps.Keys(requesters)) {
		if name == "" || name == ledger.ByOffline || isRoot(s.Auth.User(name)) {
			continue
		}
		o := l.obtainedBy(s, name, "")
		o.JoinTokens = slices.DeleteFunc(o.JoinTokens, func(t *pb.JoinToken) bool { return !s.works(t) })
		if len(o.Certificates)+len(o.JoinTokens) > 0 {
			list = append(list, o)
		}
	}
	return list
}

// obtainedFor narrows a list to the certificates and join tokens of one user.
func obtainedFor(user string, all []Obtained) (list []Obtained) {
	subject := SubjectOf(user)
	for _, o := range all {
		part := Obtained{User: o.User}
		for _, c := range o.Certificates {
			if holderOf(c) == subject {
				part.Certificates = append(part.Certificates, c)
			}
		}
		for _, t := range o.JoinTokens {
			if SubjectOf(t.GetUser()) == subject {
				part.JoinTokens = append(part.JoinTokens, t)
			}
		}

		if o.User != user && len(part.Certificates)+len(part.JoinTokens) > 0 {
			list = append(list, part)
		}
	}
	return list
}

// rulesOf returns the login rules whose certificates members accept for a user.
func (s *State) rulesOf(user string) (rules []*pb.LoginRule) {
	for _, r := range s.Rules {
		if SubjectOf(r.GetUser()) == SubjectOf(user) && s.Auth.CheckLoginRule(r) == nil {
			rules = append(rules, r)
		}
	}
	return rules
}

// A principal is a user in a view with authentication enabled.
type principal struct {
	view *auth.View
	name string
}

func (p principal) evaluate(q Query) Holder {
	switch {
	case q.Certificate != nil:
		return p.issue(q.Certificate)
	case q.Right == auth.Renew:
		return p.issue(&pb.IssueRequest{Profile: "client", Cn: p.name})
	case q.Right != "":
		return p.right(q.Right)
	}

	h := p.keys(q)
	if !q.Write && h.Extent != ExtentAll {
		backup := p.right(auth.Backup)
		h.BySnapshot = backup.Extent == ExtentAll
		h.Grants = append(h.Grants, backup.Grants...)
	}
	return h
}

// typicalMethods has, for each right that does not depend on the request, a method that no other right allows.
var typicalMethods = map[string]string{
	auth.Audit:   pb.Access_List_FullMethodName,
	auth.Backup:  etcd.Maintenance_Snapshot_FullMethodName,
	auth.Operate: etcd.Maintenance_Defragment_FullMethodName,
}

func (p principal) right(name string) Holder {
	if !p.may(typicalMethods[name], nil) {
		return Holder{User: p.name, Extent: ExtentNone}
	}
	grants := p.grants(func(g Grant) bool { return g.Right == name })
	return Holder{User: p.name, Extent: ExtentAll, Grants: grants}
}

func (p principal) issue(r *pb.IssueRequest) Holder {
	if !p.may(pb.PKI_Issue_FullMethodName, r) {
		return Holder{User: p.name, Extent: ExtentNone}
	}
	own := r.GetProfile() == "client" && r.GetCn() == p.name
	grants := p.grants(func(g Grant) bool {
		renews := own && g.Right == auth.Renew
		return renews || auth.Covers(g.Right, r)
	})
	return Holder{User: p.name, Extent: ExtentAll, Grants: grants}
}

func (p principal) keys(q Query) Holder {
	span := SpanOf(q.Key, q.End)
	requested := Access{Read: Keys{span}}
	if q.Write {
		requested = Access{Write: Keys{span}}
	}
	h := Holder{User: p.name, Extent: ExtentNone}
	h.Grants = p.grants(func(g Grant) bool { return g.allowsPartOf(requested) })

	allowsFirstCommonKey := func(g Grant) bool {
		return p.mayUse(q.Write, []byte(max(span.From, g.Keys.From)), nil)
	}
	switch {
	case p.mayUse(q.Write, q.Key, q.End):
		h.Extent = ExtentAll
	case slices.ContainsFunc(h.Grants, allowsFirstCommonKey):
		h.Extent = ExtentSome
	}
	return h
}

// grants returns the user's grants that match, and that of the role root.
func (p principal) grants(match func(Grant) bool) []Grant {
	all := grantsOf(p.view, p.view.User(p.name))
	return slices.DeleteFunc(all, func(g Grant) bool { return g.Role != auth.Root && !match(g) })
}

func (p principal) mayUse(write bool, key, end []byte) bool {
	if write {
		return p.may(etcd.KV_DeleteRange_FullMethodName, &etcd.DeleteRangeRequest{Key: key, RangeEnd: end})
	}
	return p.may(etcd.KV_Range_FullMethodName, &etcd.RangeRequest{Key: key, RangeEnd: end})
}

func (p principal) may(method string, request any) bool {
	return auth.Authorize(p.view, p.view.User(p.name).Holder(), method, request, nil) == nil
}
