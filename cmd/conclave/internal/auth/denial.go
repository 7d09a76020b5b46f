package auth

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki/certificate"
)

// DenialRemedies says what the user of a denied command lacks. It reads only that user's own roles.
func DenialRemedies(line cmdline.Line) []problem.Remedy {
	s := session.Last(line.App)
	a := actionOf(line)
	hint := session.Caller(line.App) + " lacks permission"
	request := s.Denied()
	issue, _ := request.(*conclavepb.IssueRequest)

	needs := requiredAccess(request)
	if a.onKeys() && len(a.args) > 0 {
		needs, _ = a.requiredAccess() // the command has accepted these arguments
	}

	switch {
	case line.Words[0].Name == "tree" && len(line.Rest) == 0:
		hint += missingAccess(s, needs)
		return []problem.Remedy{problem.Do("%s; pass a prefix that you may read", hint).Run("tree", "PREFIX")}
	case a.onKeys() && len(a.args) > 0:
		return a.advice(hint + missingAccess(s, needs))
	case a.onKeys(), a.needs.keysInRequest:
		hint += missingAccess(s, needs)
	case issue.GetLifetimeSeconds() > int64(certificate.ClientLifetime.Seconds()):
		return nil // no right would help, and the error says why
	case issue != nil && (issue.GetProfile() != "client" || issue.GetCn() != s.Identity.User):
		issueAction := action{command: "issue", args: []string{issue.GetProfile(), issue.GetCn()}}
		return issueAction.advice(hint + " to issue this certificate")
	case issue != nil, a.needs.right != "":
		right := cmp.Or(a.needs.right, auth.Renew)
		return action{command: right}.advice(hint + "; this requires the right " + right)
	case a.needs.condition != "":
		hint += "; " + a.command + " requires " + a.needs.condition
	case !a.needs.anyone:
		hint += "; " + a.command + " requires " + a.needs.rootOrRight()
	default:
		hint += "; check that the user exists"
	}
	return []problem.Remedy{{Text: hint}}
}

// actionOf keeps only those arguments of a command that are keys: a value may be a secret.
func actionOf(line cmdline.Line) action {
	var words []string
	for _, word := range line.Words {
		words = append(words, word.Name)
	}

	a := newAction(words, line.Rest)
	switch a.command {
	case "get", "del":
	case "watch": // its keys may come from variables, so they are taken from the denied request
		a.args = nil
	case "tree":
		a = newAction([]string{"get"}, []string{strings.Join(a.args, "")})
		a.flags = []string{"prefix"}
	default:
		a.args = a.args[:min(len(a.args), 1)]
	}

	for _, f := range line.Flags {
		name := f.Name
		if name == "l" {
			name = "listen"
		}
		if slices.Contains(actionFlags, name) && f.Value == "true" {
			a.flags = append(a.flags, name)
		}
	}
	return a
}

// advice returns the end of a hint: the command that explains the action.
func (a action) advice(hint string) []problem.Remedy {
	words := []string{"auth", "explain", a.command}
	for _, flag := range a.flags {
		words = append(words, "--"+flag)
	}
	if slices.ContainsFunc(a.args, func(arg string) bool { return arg == "" || arg[0] == '-' }) {
		words = append(words, "--")
	}
	return []problem.Remedy{problem.Do("%s; for details", hint).Run(append(words, a.args...)...)}
}

// requiredAccess returns the access to keys that a request requires, apart from the keys of leases.
func requiredAccess(request proto.Message) (needs []keyAccess) {
	switch r := request.(type) {
	case *pb.TxnRequest:
		for _, c := range r.GetCompare() {
			needs = append(needs, requiredAccess(c)...)
		}
		for _, op := range slices.Concat(r.GetSuccess(), r.GetFailure()) {
			fields := op.ProtoReflect()
			if set := fields.WhichOneof(fields.Descriptor().Oneofs().ByName("request")); set != nil {
				needs = append(needs, requiredAccess(fields.Get(set).Message().Interface())...)
			}
		}
	case *pb.PutRequest:
		return requiredAccess(&pb.DeleteRangeRequest{Key: r.GetKey(), PrevKv: r.GetPrevKv()}) // requires the same
	case *pb.DeleteRangeRequest:
		key, end := string(r.GetKey()), string(r.GetRangeEnd())
		needs = append(needs, keyAccess{key: key, end: end, write: true})
		if r.GetPrevKv() {
			needs = append(needs, keyAccess{key: key, end: end})
		}
	case readRequest:
		needs = append(needs, keyAccess{key: string(r.GetKey()), end: string(r.GetRangeEnd())})
	}
	return needs
}

// readRequest is a range, a watch or a comparison.
type readRequest interface {
	GetKey() []byte
	GetRangeEnd() []byte
}

// maxMissing bounds the permissions that a hint names.
const maxMissing = 2

// missingAccess continues the words "lacks permission" with what the session's user is missing.
func missingAccess(s *session.Session, needs []keyAccess) string {
	if s == nil || len(needs) == 0 {
		return ""
	}
	roles, err := ownRoles(s)
	if err != nil {
		return "; the command must " + listAccess(needs) + ", and the user's roles could not be read"
	}
	needs = slices.DeleteFunc(needs, func(need keyAccess) bool { return need.grantedBy(roles) != nil })
	if len(needs) == 0 {
		return "; its roles cover these keys, but using a lease also requires write permission on all keys of that lease"
	}
	return " to " + listAccess(needs) + "; " + roles.nearest(needs[0])
}

func listAccess(needs []keyAccess) string {
	var texts []string
	for _, need := range needs[:min(len(needs), maxMissing)] {
		texts = append(texts, need.String())
	}
	if len(needs) > maxMissing {
		texts = append(texts, "more")
	}
	return strings.Join(texts, " and ")
}

// hintTimeout bounds the requests for a hint, since the command has already failed.
const hintTimeout = 5 * time.Second

// ownRoles returns the roles of a session's user.
func ownRoles(s *session.Session) (roles userRoles, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), min(s.CommandTimeout, hintTimeout))
	defer cancel()
	s.CLI.Context = ctx // the command's own may be canceled
	err = s.Do(func(cl *clientv3.Client) (err error) {
		// etcd lacks this call, so the name in the credentials is the fallback.
		access := conclavepb.NewAccessClient(cl.ActiveConnection())
		caller, _ := access.Check(ctx, &conclavepb.AccessCheckRequest{}, client.WaitForReady)
		roles, err = newRoleCache(s, cl).rolesOf(cmp.Or(caller.GetUser(), s.Identity.User))
		return err
	})
	return roles, err
}
