package auth

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
)

func whoCanCommand() *cli.Command {
	return &cli.Command{
		Name:      "who-can",
		Usage:     "List the users who can read or write a key, or have a right",
		ArgsUsage: "<read|write|audit|backup|operate|renew|issue> [key]",
		Description: "Shows the roles and permissions that allow it, and who can obtain each user's certificate through a right or a login rule.\n" +
			"Also shows who obtained a certificate or join token that is still valid, as far as conclave cert list can trace it.\n" +
			"Users with the role root can obtain any certificate, and are not repeated under each user.\n" +
			"Ask about read KEY (or get, watch), write KEY (or put, del), audit, backup, operate, renew, issue client NAME or issue server HOST.\n" +
			"Requires the role root or the right audit. Exits with 1 if the answer is incomplete.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "prefix", Usage: "keys with the given prefix; shows whether a user has access to all or some"},
		},
		Action: runWhoCan,
	}
}

func runWhoCan(c *cli.Context) error {
	q, err := parseWhoCan(c)
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}

	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		state, err := preview.State(s, cl)
		if err != nil {
			return err
		}

		holders := state.WhoCan(q)
		enforced := state.Auth.Enabled()
		complete := state.NoInventory == nil || errors.Is(state.NoInventory, effect.ErrNoCA)
		err = s.Print.Report(printing.Report{
			Text:  func(w io.Writer) error { return term.Fprint(w, whoCanText(q, holders, enforced)) },
			Value: session.Fields{"permissions_enforced": enforced, "complete": complete, "users": holdersJSON(holders)},
		})
		session.HintLiteralKey(c, string(q.Key))
		if err != nil || complete {
			return err
		}
		return fmt.Errorf("the answer is incomplete: cannot list the login rules, certificates and join tokens: %w", state.NoInventory)
	})
}

// verbWrites says for each operation on keys whether it requires write permission.
var verbWrites = map[string]bool{"read": false, "get": false, "watch": false, "write": true, "put": true, "del": true}

func parseWhoCan(c *cli.Context) (q effect.Query, err error) {
	verb := c.Args().First()
	if write, onKeys := verbWrites[verb]; onKeys && c.NArg() == 2 {
		if c.Args().Get(1) == "" && !c.Bool("prefix") {
			return q, errors.New("the key is empty; for all keys, add --prefix")
		}
		key, end, err := permissionRange(c, c.Args().Tail())
		return effect.Query{Key: []byte(key), End: []byte(end), Write: write}, err
	}

	q.Certificate = parseIssueRequest(c)
	if c.NArg() == 1 && slices.Contains(auth.Rights, verb) {
		q.Right = verb
	}
	switch {
	case q.Certificate == nil && q.Right == "":
		return q, errors.New("auth who-can command requires one of: read KEY, write KEY, audit, backup, operate, renew, issue client NAME, issue server HOST")
	case c.Bool("prefix"):
		return q, errors.New("--prefix applies only to read and write")
	case strings.Contains(q.Certificate.GetCn(), "*"):
		return q, errors.New("the answer depends on the name: specify one user or host, without *")
	}
	return q, nil
}

func questionText(q effect.Query) string {
	switch {
	case q.Certificate != nil:
		return term.Escapef("issue a %s certificate for %s", q.Certificate.GetProfile(), q.Certificate.GetCn())
	case q.Right == auth.Backup:
		return "take and save snapshots"
	case q.Right == auth.Renew:
		return "renew their own certificates"
	case q.Right != "":
		return rightActions[q.Right]
	}
	return keyAccess{key: string(q.Key), end: string(q.End), write: q.Write}.String()
}

func whoCanText(q effect.Query, holders []effect.Holder, enforced bool) string {
	var b strings.Builder
	if !enforced {
		b.WriteString("Authentication is disabled, so every client that can connect has full access. Once it is enabled:\n")
	}
	fmt.Fprintf(&b, "%s can %s\n", printing.Count(len(holders), "user"), questionText(q))

	for _, h := range holders {
		b.WriteString(term.Escapef("user %s%s\n", term.ShowSpaces(h.User), extentText(q, h)))
		for _, g := range h.Grants {
			b.WriteString(term.Escapef("\t%s\n", byRoleText(g)))
		}
		for _, issuer := range h.Issuers {
			for _, g := range issuer.Grants {
				b.WriteString(term.Escapef("\tuser %s can issue its certificate, %s\n", term.ShowSpaces(issuer.User), byRoleText(g)))
			}
		}
		for _, o := range h.Obtained {
			for _, c := range o.Certificates {
				b.WriteString(term.Escapef("\tuser %s may hold the key of its certificate %s, as the issuer of that or an earlier one\n", o.User, c.GetSerial()))
			}
			for _, t := range o.JoinTokens {
				b.WriteString(term.Escapef("\tuser %s created its join token %x, which can still be used\n", o.User, t.GetId()))
			}
		}
		for _, r := range h.Rules {
			claims := strings.Join(r.ClaimList(), " and ")
			b.WriteString(term.Escapef("\tlogin rule %s issues its certificate for %s from %s\n", r.GetName(), claims, r.GetIssuer()))
			if r.CheckOwner() != nil {
				b.WriteString("\t\tthe rule names no owner, so new logins are refused, but its certificates stay valid\n")
			}
		}
	}
	return b.String()
}

func byRoleText(g effect.Grant) string {
	return "by role " + term.ShowSpaces(g.Role) + ": " + g.Allows(effect.Span.String)
}

func extentText(q effect.Query, h effect.Holder) string {
	switch {
	case h.Extent == effect.ExtentNone:
		return ": only in a snapshot"
	case h.BySnapshot:
		return ": some of these keys, and all in a snapshot"
	case len(q.End) > 0:
		return ": " + string(h.Extent) + " of these keys"
	}
	return ""
}

func holdersJSON(holders []effect.Holder) []session.Fields {
	list := []session.Fields{}
	for _, h := range holders {
		issuers := []session.Fields{}
		for _, issuer := range h.Issuers {
			issuers = append(issuers, session.Fields{"user": issuer.User, "grants": grantsJSON(issuer.Grants)})
		}

		rules := []session.Fields{}
		for _, r := range h.Rules {
			rules = append(rules, session.Fields{
				"name": r.GetName(), "issuer": r.GetIssuer(), "audience": r.GetAudience(), "claims": r.ClaimList(),
			})
		}

		list = append(list, session.Fields{
			"user": h.User, "extent": h.Extent, "by_snapshot": h.BySnapshot,
			"grants": grantsJSON(h.Grants), "issuers": issuers, "login_rules": rules, "credential_holders": obtainedJSON(h.Obtained),
		})
	}
	return list
}

func obtainedJSON(obtained []effect.Obtained) []session.Fields {
	list := []session.Fields{}
	for _, o := range obtained {
		serials, tokens := []string{}, []string{}
		for _, c := range o.Certificates {
			serials = append(serials, c.GetSerial())
		}
		for _, t := range o.JoinTokens {
			tokens = append(tokens, hex.EncodeToString(t.GetId()))
		}
		list = append(list, session.Fields{"user": o.User, "certificates": serials, "join_tokens": tokens})
	}
	return list
}

func grantsJSON(grants []effect.Grant) (list []session.Fields) {
	for _, g := range grants {
		list = append(list, session.Fields{"role": g.Role, "allows": term.Escape(g.Allows(effect.Span.Interval))})
	}
	return list
}
