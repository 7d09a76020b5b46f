package auth

import (
	"cmp"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
	"go.etcd.io/etcd/api/v3/authpb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/auth/effect"
	"github.com/conclave-kv/conclave/auth/wanted"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// The console repeats some rules of these commands. test/external/console runs the same cases in a browser.

func readCases(t *testing.T, name string, cases any) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("../../../../web/testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(data, cases); err != nil {
		t.Fatal(err)
	}
}

// messages is a list in the JSON of the gateway.
type messages[M proto.Message] []M

func (list *messages[M]) UnmarshalJSON(data []byte) error {
	var items []json.RawMessage
	if err := json.Unmarshal(data, &items); err != nil {
		return err
	}

	for _, item := range items {
		var none M
		message, _ := none.ProtoReflect().New().Interface().(M)
		if err := protojson.Unmarshal(item, message); err != nil {
			return err
		}
		*list = append(*list, message)
	}
	return nil
}

// rawKey is a key with one character for each byte.
type rawKey string

func (k rawKey) bytes() (key []byte) {
	for _, character := range k {
		key = append(key, byte(character))
	}
	return key
}

func contextOf(t *testing.T, flags []cli.Flag, args []string) *cli.Context {
	t.Helper()
	set := flag.NewFlagSet("test", flag.ContinueOnError)
	for _, f := range flags {
		if err := f.Apply(set); err != nil {
			t.Fatal(err)
		}
	}
	if err := set.Parse(args); err != nil {
		t.Fatal(err)
	}
	return cli.NewContext(cli.NewApp(), set, nil)
}

func TestConsoleCases_ranges(t *testing.T) {
	var cases struct {
		Ranges []struct {
			Key, End rawKey
			Words    string
			Args     []rawKey
		}
		Covers []struct {
			Permissions [][2]rawKey
			Request     [2]rawKey
			Covered     bool
		}
		Names []struct{ Name, Shown string }
	}
	readCases(t, "ranges.json", &cases)

	for _, c := range cases.Ranges {
		if got := term.Escape(effect.SpanOf(c.Key.bytes(), c.End.bytes()).String()); got != c.Words {
			t.Errorf("%q to %q in words: %q, want %q", c.Key, c.End, got, c.Words)
		}
		if c.Args == nil {
			continue
		}

		var args []string
		for _, arg := range c.Args {
			args = append(args, string(arg.bytes()))
		}
		line := contextOf(t, []cli.Flag{&cli.BoolFlag{Name: "prefix"}, &cli.BoolFlag{Name: "from-key"}}, args)
		key, end, err := permissionRange(line, line.Args().Slice())
		if err != nil || key != string(c.Key.bytes()) || end != string(c.End.bytes()) {
			t.Errorf("the arguments %q are the range from %q to %q, error %v", args, key, end, err)
		}
	}

	for _, c := range cases.Covers {
		roles := map[string][]*authpb.Permission{}
		for _, p := range c.Permissions {
			roles["app"] = append(roles["app"], &authpb.Permission{Key: p[0].bytes(), RangeEnd: p[1].bytes()})
		}
		if got := auth.Explain(roles, false, c.Request[0].bytes(), c.Request[1].bytes()) != nil; got != c.Covered {
			t.Errorf("%q cover %q: %v, want %v", c.Permissions, c.Request, got, c.Covered)
		}
	}

	for _, c := range cases.Names {
		if got := term.ShowSpaces(c.Name); got != c.Shown {
			t.Errorf("%q is shown as %q, want %q", c.Name, got, c.Shown)
		}
	}
}

type addCase struct {
	Name    string
	Request struct {
		Name     string
		Prefixes []struct{ Kind, Prefix string }
		Roles    []string
	}
	Cluster struct {
		Enabled      *bool
		Caller       string
		Users        messages[*pb.AccessUser]
		Roles        messages[*pb.AccessRole]
		Certificates messages[*pb.CertificateRecord]
		Tokens       messages[*pb.JoinToken]
		Rules        messages[*pb.LoginRuleStatus]
	}
	Steps   messages[*pb.AccessChange]
	Refusal string
}

// casesTime is between the expiries of the expired and the valid credentials of the cases.
const casesTime = 1_800_000_000

func (c addCase) state(t *testing.T) *effect.State {
	t.Helper()
	enabled := c.Cluster.Enabled == nil || *c.Cluster.Enabled
	view, err := effect.ViewOf(&pb.AccessListResponse{Enabled: enabled, Users: c.Cluster.Users, Roles: c.Cluster.Roles})
	if err != nil {
		t.Fatal(err)
	}

	state := &effect.State{Auth: view, Now: casesTime}
	state.SetInventory(&pb.ListResponse{Certificates: c.Cluster.Certificates, LoginRules: c.Cluster.Rules}, &pb.ListJoinTokensResponse{Tokens: c.Cluster.Tokens})
	return state
}

// plan makes the checks of admission.run that need no cluster, in its order.
func (c addCase) plan(t *testing.T) ([]wanted.Step, error) {
	t.Helper()
	args := []string{"--no-password", "--join-token", "token"}
	for _, p := range c.Request.Prefixes {
		args = append(args, "--"+p.Kind, p.Prefix)
	}
	for _, role := range c.Request.Roles {
		args = append(args, "--role", role)
	}

	flags := append(accessFlags(), &cli.BoolFlag{Name: "no-password"})
	request, err := parseAccessRequest(contextOf(t, flags, append(args, c.Request.Name)))
	if err != nil {
		return nil, err
	}

	a := &admission{accessRequest: request, before: c.state(t)}
	steps, err := a.plan(a.before, nil)
	notFollowing := func() []problem.Remedy { return nil }
	return steps, cmp.Or(a.checkURI(effect.Caller{User: c.Cluster.Caller}), err, a.checkEnforced(notFollowing))
}

func wantSteps(t *testing.T, steps []wanted.Step, want []*pb.AccessChange) {
	t.Helper()
	got := effect.Changes(changeOf(steps).Requests...)
	if !slices.EqualFunc(got, want, func(a, b *pb.AccessChange) bool { return proto.Equal(a, b) }) {
		t.Errorf("steps:\n%v\nwant:\n%v", got, want)
	}
}

func TestConsoleCases_clientPlan(t *testing.T) {
	var cases struct {
		Add    []addCase
		Delete []struct {
			Name, User string
			Tokens     messages[*pb.JoinToken]
			Steps      messages[*pb.AccessChange]
		}
	}
	readCases(t, "clientplan.json", &cases)

	for _, c := range cases.Add {
		t.Run("add/"+c.Name, func(t *testing.T) {
			steps, err := c.plan(t)
			switch {
			case err == nil && c.Refusal == "":
				wantSteps(t, steps, c.Steps)
			case err == nil, c.Refusal == "", !strings.Contains(err.Error(), c.Refusal):
				t.Errorf("error %v, want %q", err, c.Refusal)
			}
		})
	}

	for _, c := range cases.Delete {
		t.Run("delete/"+c.Name, func(t *testing.T) {
			wantSteps(t, planRevocations(&effect.State{JoinTokens: c.Tokens, Now: casesTime}, c.User), c.Steps)
		})
	}
}
