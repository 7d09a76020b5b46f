package cert

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/preview"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/joinwire"
	"github.com/conclave-kv/conclave/internal/base/pemfile"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/base/textfile"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

func loginRuleCommand() *cli.Command {
	return &cli.Command{
		Name:  "login-rule",
		Usage: "Manage login rules, which grant certificates for OIDC tokens",
		Subcommands: []*cli.Command{
			{
				Name:      "set",
				Usage:     "Create or replace a login rule",
				ArgsUsage: "<rule name> <claim=value>...",
				Description: "A token matches if it has the issuer, the audience and exactly these values of all the claims. Its holder can then\n" +
					"obtain a certificate of the user with conclave cert request. The command replaces all settings of an existing rule.\n" +
					"That revokes the rule's certificates, unless it only removes claims, raises limits or adds --allow-root.",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "user", Usage: "existing user to issue the certificates for"},
					&cli.StringFlag{Name: "issuer", Usage: "https URL of the issuer, exactly as in the token's iss"},
					&cli.StringFlag{Name: "audience", Usage: "value that the token's aud must include; use one that no other service accepts"},
					&cli.DurationFlag{Name: "lifetime", Value: pb.DefaultLoginLifetime, Usage: "validity period of the certificates, up to 30d"},
					&cli.UintFlag{Name: "max-certificates", Value: pb.DefaultLoginCertificates, Usage: "number of certificates that can be valid at a time"},
					&cli.BoolFlag{Name: "allow-root", Usage: "allow a user with the role root, although a caller can then create lasting access"},
					&cli.StringFlag{Name: "key-url", Usage: "https URL of the issuer's key set (default: from its discovery document)"},
					&cli.StringFlag{Name: "ca-file", Usage: "CA bundle for verifying the issuer's server; stored in the rule (default: the CAs of the members' hosts)"},
					preview.Flag(),
				},
				Action: runLoginRuleSet,
			},
			{Name: "list", Usage: "List login rules, with the number of their valid certificates", Action: withoutArgs(runLoginRuleList)},
			{
				Name: "remove", Usage: "Remove a login rule and revoke its certificates", ArgsUsage: "<rule name>",
				Flags:  []cli.Flag{preview.Flag()},
				Action: session.WithArgs(1, "login-rule remove requires one name; see conclave login-rule list", runLoginRuleRemove),
			},
			{
				Name: "explain", Usage: "Show which rule accepts a token, or why it is refused", Description: "Shows the decision of one member, and issues no certificate. Exits with 1 if the token is refused.",
				Flags: idTokenFlags(), Action: session.WithoutArgs(runLoginRuleExplain),
			},
		},
	}
}

// ruleOf returns the rule that the command line describes.
func ruleOf(c *cli.Context) (*pb.LoginRule, error) {
	if c.NArg() == 0 || c.Duration("lifetime") < time.Second || c.Uint("max-certificates") == 0 {
		return nil, errors.New("login-rule set requires a name, and a positive --lifetime and --max-certificates")
	}

	r := &pb.LoginRule{
		Name: c.Args().First(), User: c.String("user"), Issuer: c.String("issuer"), Audience: c.String("audience"), Claims: map[string]string{},
		LifetimeSeconds: int64(c.Duration("lifetime") / time.Second), MaxCertificates: uint32(min(c.Uint("max-certificates"), math.MaxUint32)),
		AllowRoot: c.Bool("allow-root"), KeyUrl: c.String("key-url"),
	}
	for _, claim := range c.Args().Tail() {
		name, value, ok := strings.Cut(claim, "=")
		if _, duplicate := r.Claims[name]; !ok || duplicate {
			return nil, fmt.Errorf("%q: specify each claim once, as NAME=VALUE", claim)
		}
		r.Claims[name] = value
	}

	if c.IsSet("ca-file") {
		path := c.String("ca-file")
		content, err := readCertFile(c, path)
		if err != nil {
			return nil, fmt.Errorf("--ca-file: %w", err)
		}
		if _, err := pemfile.Blocks(content); err != nil {
			return nil, fmt.Errorf("--ca-file %s: %w", path, err)
		}
		// The rule stores the file's own text, because a change of that text revokes certificates.
		r.Ca = textfile.Tidy(textfile.Unchecked(content))
	}
	return r, r.Complete()
}

func runLoginRuleSet(c *cli.Context) error {
	rule, err := ruleOf(c)
	if err != nil {
		return exit.With(exit.BadArgs, err)
	}

	warnAboutRule(c, rule)
	warnAboutSlash(c, rule.GetIssuer())
	return session.WithNamedUser(c, func(_ context.Context, s *session.Session, cl *clientv3.Client) error {
		return ruleChange(&pb.LoginRuleChange{Set: rule}).Run(s, cl, func(ctx context.Context) error {
			r, err := pb.NewPKIClient(cl.ActiveConnection()).SetLoginRule(ctx, &pb.SetLoginRuleRequest{Rule: rule}, client.WaitForReady)
			if err != nil {
				return ExplainError(err)
			}
			if status, err := cl.AuthStatus(ctx); err == nil && !status.Enabled {
				session.Warn(c, "authentication is disabled, so all logins are refused; see conclave auth enable --dry-run")
			}
			return reportRuleChange(s, "Set", rule.GetName(), r)
		})
	})
}

// warnAboutSlash warns about a trailing slash after the URL of a shared issuer. Other issuers may have one.
func warnAboutSlash(c *cli.Context, issuer string) {
	trimmed := strings.TrimRight(issuer, "/")
	shared := (&pb.LoginRule{Issuer: trimmed}).CheckOwner() != nil
	if shared && trimmed != issuer {
		session.Warn(c, "the issuer must match exactly, and this one has no trailing slash: use --issuer "+trimmed)
	}
}

func runLoginRuleRemove(_ context.Context, s *session.Session, cl *clientv3.Client) error {
	name := s.CLI.Args().First()
	return ruleChange(&pb.LoginRuleChange{Remove: name}).Run(s, cl, func(ctx context.Context) error {
		r, err := pb.NewPKIClient(cl.ActiveConnection()).RemoveLoginRule(ctx, &pb.RemoveLoginRuleRequest{Name: name}, client.WaitForReady)
		if err != nil {
			return ExplainError(err)
		}
		return reportRuleChange(s, "Removed", name, r)
	})
}

// ruleChange returns the preview of a change. It marks the findings that reportRuleChange prints from the response.
func ruleChange(c *pb.LoginRuleChange) preview.Change {
	change := preview.Of(c)
	change.Reported = []string{effect.KindCertificates, effect.KindRemains}
	return change
}

func reportRuleChange(s *session.Session, verb, name string, r *pb.LoginRuleResponse) error {
	text := fmt.Sprintf("%s login rule %q", verb, name)
	if n := r.GetRevokedCertificates(); n > 0 {
		text += ", and revoked " + printing.Count(n, "certificate")
	}
	for _, otherRule := range r.GetStillAcceptedBy() {
		session.Warn(s.CLI, fmt.Sprintf("login rule %q still accepts the same tokens; conclave login-rule list shows as which user", otherRule))
	}
	return session.PrintResult(s.CLI, text+".\n", session.Fields{"name": name, "revoked_certificates": r.GetRevokedCertificates()})
}

func runLoginRuleList(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	r, err := pb.NewPKIClient(cl.ActiveConnection()).ListLoginRules(ctx, &pb.ListLoginRulesRequest{}, client.WaitForReady)
	if err != nil {
		return ExplainError(err)
	}
	for _, status := range r.GetLoginRules() {
		warnAboutRule(s.CLI, status.GetRule())
	}
	rows, table := loginRuleTables(r.GetLoginRules())
	return s.Print.Report(printing.Report{
		Text:   rowLines(rows, func(row []string) string { return strings.Join(row, ", ") }),
		Screen: printing.List(table, "No login rules. To create one, see conclave login-rule set --help."),
		Table:  rows,
		Value:  printing.Regular(r),
	})
}

func warnAboutRule(c *cli.Context, rule *pb.LoginRule) {
	for _, warning := range rule.Warnings() {
		session.Warn(c, warning)
	}
}

// loginRuleTables returns login rules as rows with a header, and as a table for a terminal.
func loginRuleTables(list []*pb.LoginRuleStatus) ([][]string, *term.Table) {
	rows := [][]string{{"Rule", "User", "Certificates", "Limit", "Lifetime", "Issuer", "Audience", "Claims"}}
	t := term.NewTable(
		term.Column{Name: "login rule"}, term.Column{Name: "user"}, term.Column{Name: "certificates"}, term.Column{Name: "lifetime", Drop: 3},
		term.Column{Name: "issuer", Wrap: true, Drop: 1}, term.Column{Name: "audience", Wrap: true, Drop: 2}, term.Column{Name: "claims", Wrap: true},
	)
	for _, status := range list {
		r := status.GetRule()
		valid := strconv.Itoa(int(status.GetCertificates()))
		limit := strconv.Itoa(int(r.GetMaxCertificates()))
		lifetime := time.Duration(r.GetLifetimeSeconds()) * time.Second
		claims := strings.Join(r.ClaimList(), " ")
		rows = append(rows, []string{r.GetName(), r.GetUser(), valid, limit, lifetime.String(), r.GetIssuer(), r.GetAudience(), claims})
		t.Row(r.GetName(), r.GetUser(), valid+" of "+limit, printing.Span(lifetime), r.GetIssuer(), r.GetAudience(), claims)
	}
	return rows, t
}

func runLoginRuleExplain(c *cli.Context) error {
	source, err := tokenSource(c)
	if err != nil {
		return err
	}
	token, err := source.Token(c.Context)
	if err != nil {
		return err
	}

	return session.WithConnection(c, func(s *session.Session, cl *clientv3.Client) error {
		ctx, cancel := context.WithTimeout(c.Context, s.CommandTimeout+joinwire.Timeout) // the member may wait for an issuer
		defer cancel()
		if err := s.AwaitConnection(ctx, cl); err != nil {
			return err
		}

		r, err := pb.NewPKIClient(cl.ActiveConnection()).ExplainLogin(ctx, &pb.ExplainLoginRequest{IdToken: token}, client.WaitForReady)
		if err != nil {
			return ExplainError(err)
		}

		lines := []string{fmt.Sprintf("Accepted by login rule %q, as user %q.", r.GetRule(), r.GetUser())}
		if r.GetRule() == "" {
			lines = append([]string{"Refused:"}, r.GetReasons()...)
		}
		text := indented(lines) + indented(append([]string{"Claims:"}, r.GetClaims()...))
		if err := s.Print.Report(printing.Report{Text: printing.Plain(text), Value: printing.Regular(r)}); err != nil || r.GetRule() != "" {
			return err
		}
		return exit.ErrSilent
	})
}

// indented returns a heading and the lines below it, which may come from a forged token.
func indented(lines []string) string {
	for i, line := range lines {
		lines[i] = term.Escape(line)
	}
	return strings.Join(lines, "\n  ") + "\n"
}
