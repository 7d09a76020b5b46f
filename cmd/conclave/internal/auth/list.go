package auth

import (
	"context"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// accessDetails returns the details of all users and roles. It returns nil for a server that does
// not provide them; tables then have only names.
func accessDetails(ctx context.Context, cl *clientv3.Client) *conclavepb.AccessListResponse {
	r, _ := conclavepb.NewAccessClient(cl.ActiveConnection()).List(ctx, &conclavepb.AccessListRequest{})
	return r
}

func userTable(app *cli.App, names []string, details *conclavepb.AccessListResponse) printing.Report {
	users := map[string]*conclavepb.AccessUser{}
	for _, u := range details.GetUsers() {
		users[u.GetName()] = u
	}
	t := term.NewTable(term.Column{Name: "name"}, term.Column{Name: "password", OmitEmpty: true}, term.Column{Name: "roles", Wrap: true, OmitEmpty: details == nil})
	for _, name := range names {
		password := ""
		if u := users[name]; u.GetPassword() {
			password = "yes"
		} else if u != nil {
			password = "no"
		}
		t.Row(term.ShowSpaces(name), password, term.JoinNames(users[name].GetRoles()))
	}
	return printing.Listing(t, `No users. Create one with "`+session.CommandLine(app, "user", "add", "NAME")+`".`)
}

func roleTable(app *cli.App, names []string, details *conclavepb.AccessListResponse) printing.Report {
	users := map[string][]string{}
	access := map[string][]string{}
	for _, u := range details.GetUsers() {
		for _, role := range u.GetRoles() {
			users[role] = append(users[role], u.GetName())
		}
	}

	for _, r := range details.GetRoles() {
		for _, p := range r.GetPermissions() {
			access[r.GetName()] = append(access[r.GetName()], accessText(p))
		}
		access[r.GetName()] = slices.Concat(access[r.GetName()], r.GetRights())
	}
	if details != nil {
		access[auth.Root] = []string{"full access"}
	}

	t := term.NewTable(term.Column{Name: "name"}, term.Column{Name: "users", Wrap: true, OmitEmpty: details == nil}, term.Column{Name: "permissions", Wrap: true, OmitEmpty: details == nil})
	for _, name := range names {
		t.Row(term.ShowSpaces(name), term.JoinNames(users[name]), strings.Join(access[name], ", "))
	}
	return printing.Listing(t, `No roles. Create one with "`+session.CommandLine(app, "role", "add", "NAME")+`".`)
}

// accessText describes a permission in few words.
func accessText(p *conclavepb.AccessPermission) string {
	verb := ""
	if p.GetRead() {
		verb = "read"
	}
	if p.GetWrite() {
		verb += "write"
	}

	switch key, end := string(p.GetKey()), string(p.GetRangeEnd()); {
	case end == "":
		return verb + " " + term.ShowSpaces(key)
	case end == openEnd && key <= "\x00":
		return verb + " all keys"
	case end == openEnd:
		return verb + " from " + term.ShowSpaces(key)
	case end == clientv3.GetPrefixRangeEnd(key):
		return verb + " prefix " + term.ShowSpaces(key)
	default:
		return verb + " " + effect.SpanOf(p.GetKey(), p.GetRangeEnd()).String()
	}
}
