package cert

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/printing"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/pki"
	"github.com/conclave-kv/conclave/pki/certificate"
)

func joinTokenCommand() *cli.Command {
	return &cli.Command{
		Name:  "join-token",
		Usage: "Manage join tokens, which grant a certificate without the cluster secret",
		Subcommands: []*cli.Command{
			{
				Name:  "create",
				Usage: "Create a single-use join token",
				Description: "For a client:\n" +
					"  conclave join-token create --user alice                                   writes alice.token\n" +
					"  conclave cert request --join-token-file alice.token --save-context prod   run on the client's host\n" +
					"For a new member, conclave member add --join-token also creates a token. If that token has expired, pass the\n" +
					"member's name and URLs to this command. Anyone who has the file can use it: protect it like a password.",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "user", Usage: "user to issue the certificate for"},
					&cli.StringFlag{Name: "member", Usage: "name of a member that was added but has not started, or of a host that autopilot will add"},
					&cli.StringFlag{Name: "peer-urls", Usage: "comma-separated peer URLs of that member"},
					&cli.DurationFlag{Name: "lifetime", Value: pki.JoinTokenLifetime, Usage: "validity period of the token, up to 168h"},
					&cli.StringFlag{Name: "out", Usage: "output file, created with mode 0600, or - for standard output (default: NAME.token)"},
				},
				Action: session.WithoutArgs(runJoinTokenCreate),
			},
			{
				Name:        "list",
				Usage:       "List join tokens, sorted by expiry",
				Description: "A token is deleted one day after it expires. The certificate issued for it appears in conclave cert list.",
				Action:      withoutArgs(runJoinTokenList),
			},
			{
				Name:        "revoke",
				Usage:       "Revoke a join token",
				ArgsUsage:   "<token ID>",
				Description: "The ID is in the token file and in join-token list. If the token was already used, the command exits with 1,\nbecause its certificate remains valid.",
				Action:      runJoinTokenRevoke,
			},
		},
	}
}

// TokenFile is a join token to create and write to a file.
type TokenFile struct {
	CLI     *cli.Context
	Path    string // - for standard output
	Request *pb.CreateJoinTokenRequest
	asJSON  bool // standard output gets the file inside a JSON object
}

// Check fails if the file exists. Call it before sending any request.
func (f TokenFile) Check() error {
	if _, err := os.Lstat(f.Path); err == nil && f.Path != "-" {
		return fmt.Errorf("%s already exists: remove it, or specify another file name", f.Path)
	}
	return nil
}

// CheckSupported asks whether the cluster has join tokens, before anything else is changed.
func (f TokenFile) CheckSupported(ctx context.Context, cl *clientv3.Client) error {
	_, err := pb.NewPKIClient(cl.ActiveConnection()).ListJoinTokens(ctx, &pb.ListJoinTokensRequest{}, client.WaitForReady)
	if err != nil {
		return fmt.Errorf("--join-token: %w", ExplainError(err))
	}
	return nil
}

// Create registers a new token with the cluster, and writes the file. The response contains no secret.
func (f TokenFile) Create(ctx context.Context, cl *clientv3.Client) (*pb.CreateJoinTokenResponse, error) {
	token, r, err := f.register(ctx, cl)
	if err != nil {
		return nil, err
	}

	expiry := time.Unix(r.GetToken().GetNotAfter(), 0)
	if f.Path != "-" {
		return r, token.Write(f.Path, expiry)
	}

	text, err := token.Encode(expiry)
	if err == nil && f.asJSON {
		return r, session.PrintResult(f.CLI, "", session.Fields{"token_id": hex.EncodeToString(r.GetToken().GetId()), "expires_at": printing.Time(expiry), "token_pem": string(text)})
	}
	if err == nil {
		_, err = f.CLI.App.Writer.Write(text)
	}
	return r, err
}

// register generates a token, and sends its public key to the cluster.
func (f TokenFile) register(ctx context.Context, cl *clientv3.Client) (*pki.JoinToken, *pb.CreateJoinTokenResponse, error) {
	key, err := pki.NewJoinKey()
	if err != nil {
		return nil, nil, err
	}

	f.Request.Key, _ = key.Public().(ed25519.PublicKey)
	r, err := pb.NewPKIClient(cl.ActiveConnection()).CreateJoinToken(ctx, f.Request, client.WaitForReady)
	if err != nil {
		return nil, nil, ExplainError(err)
	}
	return pki.NewJoinToken(key, r), r, nil
}

// PrintUsage says how to use the file.
func (f TokenFile) PrintUsage(w io.Writer, r *pb.CreateJoinTokenResponse) error {
	token := r.GetToken()
	expiry := time.Unix(r.GetToken().GetNotAfter(), 0).UTC()
	selected, _ := session.SelectedContext(f.CLI) // only for its name

	destination := f.Path
	file := f.Path
	transfer := "copy it to"
	if f.Path == "-" {
		destination = "to standard output"
		file = "join.token"
		transfer = "save it as join.token, with mode 0600, on"
	}

	holder := "user " + token.GetUser()
	command := "conclave cert request --join-token-file " + term.ShellQuote(file) + " --save-context " + cmp.Or(selected.Name, "default")
	if token.GetUser() == "" {
		holder = "member " + token.GetName()
		command = term.ShellJoin([]string{"conclave", "--join-token-file", file, "--name", token.GetName()})
		if urls := r.GetUrls(); len(urls) > 0 {
			command = strings.Replace(command, "conclave", "conclave --join "+urls[0], 1)
		}
	}

	_, err := term.Fprintf(w, "wrote %s: join token %x for %s, usable once until %s\nuse it: %s the other host, and run there:\n%s\n",
		destination, token.GetId(), holder, expiry.Format(time.RFC3339), transfer, command)
	return err
}

func runJoinTokenCreate(c *cli.Context) error {
	user := c.String("user")
	member := c.String("member")
	urls := c.String("peer-urls")
	switch {
	case (user == "") == (member == ""):
		return exit.Failf(exit.BadArgs, "join-token create requires exactly one of --user NAME and --member NAME")
	case (member == "") != (urls == ""):
		return exit.Failf(exit.BadArgs, "--member and --peer-urls must be used together: specify the values that the member was added with")
	}
	if l := c.Duration("lifetime"); l < time.Second || l > pki.MaxJoinTokenLifetime {
		return exit.Failf(exit.BadArgs, "--lifetime %v: must be from 1s to %v", l, pki.MaxJoinTokenLifetime)
	}

	f := TokenFile{CLI: c, Path: c.String("out"), asJSON: session.JSONFlag(c), Request: &pb.CreateJoinTokenRequest{
		User: user, Member: member, LifetimeSeconds: int64(c.Duration("lifetime") / time.Second),
	}}
	if member != "" {
		f.Request.PeerUrls = strings.Split(urls, ",")
	}
	if f.Path == "" {
		f.Path = strings.TrimSuffix(certificate.OutputPaths("", user+member).Cert, ".pem") + ".token"
	}
	if err := f.Check(); err != nil {
		return exit.With(exit.BadArgs, fmt.Errorf("--out: %w", err))
	}

	return session.WithNamedUser(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		if err := checkDefaultOut(s, "join token"); err != nil {
			return err
		}

		r, err := f.Create(ctx, cl)
		if err != nil {
			return err
		}
		if member != "" {
			defer s.NoteAutopilot(ctx, cl)
		} else {
			warnNoAccess(ctx, c, cl, user, 0)
		}

		if f.Path == "-" {
			return f.PrintUsage(c.App.ErrWriter, r)
		}
		return s.Print.Report(printing.Report{Text: func(w io.Writer) error { return f.PrintUsage(w, r) }, Value: printing.Regular(struct {
			*pb.CreateJoinTokenResponse
			File string `json:"file"`
		}{r, f.Path})})
	})
}

func runJoinTokenList(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
	r, err := pb.NewPKIClient(cl.ActiveConnection()).ListJoinTokens(ctx, &pb.ListJoinTokensRequest{}, client.WaitForReady)
	if err != nil {
		return ExplainError(err)
	}
	rows := tokenRows(r.GetTokens(), time.Now())
	return s.Print.Report(printing.Report{
		Text: rowLines(rows, func(row []string) string {
			return fmt.Sprintf("%s, %s, until %s%s%s", row[0], row[1], row[2], comma(row[3]), comma(row[4]))
		}),
		Screen: printing.List(tokenTable(r.GetTokens(), time.Now()), `No join tokens. Create one with "`+session.CommandLine(s.CLI.App, "join-token", "create", "--user", "NAME")+`".`),
		Table:  rows,
		Value:  printing.Regular(r),
	})
}

func tokenRows(list []*pb.JoinToken, now time.Time) [][]string {
	rows := [][]string{{"Token", "For", "Valid until", "Created by", "Status"}}
	for _, t := range list {
		holder := "user " + t.GetUser()
		creator := ""
		state := ""
		if t.GetUser() == "" {
			holder = "member " + t.GetName()
		}
		if t.GetBy() != "" {
			creator = "by " + t.GetBy()
		}

		switch {
		case t.RevocationTime() != 0:
			state = "revoked " + formatTime(t.RevocationTime())
		case t.GetRevoked() != 0:
			state = "revoked at an unknown time"
		case t.GetUsed() != 0:
			state = "used " + formatTime(t.GetUsed())
		case t.GetNotAfter() <= now.Unix():
			state = "ended"
		}
		rows = append(rows, []string{hex.EncodeToString(t.GetId()), holder, formatTime(t.GetNotAfter()), creator, state})
	}
	return rows
}

func runJoinTokenRevoke(c *cli.Context) error {
	id, err := hex.DecodeString(c.Args().First())
	if err != nil && strings.HasSuffix(c.Args().First(), "=") { // the field id of the JSON output
		id, err = base64.StdEncoding.DecodeString(c.Args().First())
	}
	if c.NArg() != 1 || err != nil || len(id) == 0 {
		return exit.Failf(exit.BadArgs, "join-token revoke requires one token ID, as conclave join-token list prints it")
	}

	return session.WithClient(c, func(ctx context.Context, s *session.Session, cl *clientv3.Client) error {
		r, err := pb.NewPKIClient(cl.ActiveConnection()).RevokeJoinToken(ctx, &pb.RevokeJoinTokenRequest{Id: id}, client.WaitForReady)
		if err != nil {
			return ExplainError(err)
		}

		if r.GetToken().GetUsed() != 0 {
			return usedTokenError(r.GetToken())
		}

		rows := tokenRows([]*pb.JoinToken{r.GetToken()}, time.Now())
		return s.Print.Report(printing.Report{
			Text: func(w io.Writer) error {
				_, err := term.Fprintf(w, "revoked join token %s for %s\n", rows[1][0], rows[1][1])
				return err
			},
			Table: rows,
			Value: printing.Regular(r),
		})
	})
}

// usedTokenError says how to remove the access that a token has given.
func usedTokenError(t *pb.JoinToken) error {
	remedy := problem.Do("if the wrong person used it, revoke the user's certificates; see the effect first").
		Run("cert", "revoke", "--user", t.GetUser(), "--dry-run")
	if t.GetUser() == "" {
		remedy = problem.Do("if the wrong host used it, evict that member").Run("member", "evict", t.GetName())
	}
	return problem.New("token-used", "join token %x was used at %s, and its certificate is still valid unless you have revoked that",
		t.GetId(), formatTime(t.GetUsed())).With(remedy)
}
