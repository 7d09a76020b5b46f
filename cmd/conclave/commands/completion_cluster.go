package commands

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// lookup queries a cluster for words with the typed prefix. It may also return others.
type lookup func(ctx context.Context, cl *clientv3.Client, typed string) ([]candidate, error)

// queryCluster connects with the flags of the typed line and the environment, like the command
// itself, but prints nothing and never prompts. After a timeout it returns no candidates; its
// goroutine may still wait for DNS until the process exits.
func queryCluster(ctx context.Context, typed partialLine, query lookup) []candidate {
	app := newApp(cmdline.Streams{In: strings.NewReader(""), Out: io.Discard, Err: io.Discard})
	app.Name = cmp.Or(typed.program, app.Name)
	line, _ := cmdline.Begin(app, typed.before) // a flag without its value is left out
	if !line.Leaf() {                           // only global flags so far
		line.Words = []*cli.Command{app.Command("get")}
	}

	results := make(chan []candidate, 1)
	line.Words[len(line.Words)-1].Action = func(c *cli.Context) error {
		session.KeepCertificate(c) // a token command may open a browser
		return session.WithClient(c, func(ctx context.Context, _ *session.Session, cl *clientv3.Client) error {
			found, err := query(ctx, cl, typed.current)
			if err == nil {
				results <- found
			}
			return err
		})
	}

	go func() {
		defer close(results)
		_ = app.RunContext(ctx, line.Argv()) // after an error there are no candidates
	}()
	select {
	case found := <-results:
		return found
	case <-ctx.Done():
		return nil
	}
}

func lookupMembers(ctx context.Context, cl *clientv3.Client, _ string) ([]candidate, error) {
	resp, err := cl.MemberList(ctx, clientv3.WithSerializable())
	if err != nil {
		return nil, err
	}
	var out []candidate
	for _, m := range resp.Members {
		out = append(out, candidate{strconv.FormatUint(m.ID, 16), m.Name})
	}
	return out, nil
}

// lookupMemberNames offers a member's ID if it has no name yet, or if the user has begun to type the ID.
func lookupMemberNames(ctx context.Context, cl *clientv3.Client, typed string) ([]candidate, error) {
	members, err := lookupMembers(ctx, cl, typed)
	for i, m := range members {
		if m.description != "" && strings.HasPrefix(m.description, typed) {
			members[i] = candidate{m.description, m.text}
		}
	}
	return members, err
}

func lookupLeases(ctx context.Context, cl *clientv3.Client, _ string) (out []candidate, err error) {
	resp, err := clientv3.RetryLeaseClient(cl).LeaseLeases(ctx, &pb.LeaseLeasesRequest{}, client.WaitForReady)
	for _, l := range resp.GetLeases() {
		out = append(out, candidate{text: fmt.Sprintf("%016x", l.GetID())})
	}
	return out, err
}

func lookupTokens(ctx context.Context, cl *clientv3.Client, _ string) (out []candidate, err error) {
	resp, err := conclavepb.NewPKIClient(cl.ActiveConnection()).ListJoinTokens(ctx, &conclavepb.ListJoinTokensRequest{}, client.WaitForReady)
	for _, t := range resp.GetTokens() {
		out = append(out, candidate{fmt.Sprintf("%x", t.GetId()), t.GetUser() + t.GetName()})
	}
	return out, err
}

func lookupLoginRules(ctx context.Context, cl *clientv3.Client, _ string) (out []candidate, err error) {
	resp, err := conclavepb.NewPKIClient(cl.ActiveConnection()).ListLoginRules(ctx, &conclavepb.ListLoginRulesRequest{}, client.WaitForReady)
	for _, r := range resp.GetLoginRules() {
		out = append(out, candidate{r.GetRule().GetName(), r.GetRule().GetUser()})
	}
	return out, err
}

func lookupUsers(ctx context.Context, cl *clientv3.Client, _ string) ([]candidate, error) {
	resp, err := cl.UserList(ctx)
	if err != nil {
		return nil, err
	}
	return choicesOf(resp.Users), nil
}

func lookupRoles(ctx context.Context, cl *clientv3.Client, _ string) ([]candidate, error) {
	resp, err := cl.RoleList(ctx)
	if err != nil {
		return nil, err
	}
	return choicesOf(resp.Roles), nil
}

const (
	// keyPageSize bounds one response. After keyCandidateLimit, the search looks only for keys that shorten
	// the common prefix.
	keyPageSize       = 100
	keyCandidateLimit = 200
)

// lookupKeys lists the keys that begin with the typed text, up to their next slash. It reads a few
// keys of each level and skips the others. If there are too many, it still finds their common
// prefix, which the shell then completes.
func lookupKeys(ctx context.Context, cl *clientv3.Client, typed string) ([]candidate, error) {
	from, end := max(typed, "\x00"), clientv3.GetPrefixRangeEnd(typed) // the start key must not be empty
	var out []candidate
	for {
		resp, err := cl.Get(ctx, from, clientv3.WithRange(end), clientv3.WithKeysOnly(), clientv3.WithLimit(keyPageSize), clientv3.WithSerializable())
		if err != nil {
			return nil, err
		}

		// Collapse all keys below one directory into a single candidate.
		dir := ""
		for _, kv := range resp.Kvs {
			key := string(kv.Key)
			if dir != "" && strings.HasPrefix(key, dir) {
				continue
			}
			dir = ""
			if i := strings.IndexByte(key[len(typed):], '/'); i >= 0 {
				dir = key[:len(typed)+i+1]
				key = dir
			}
			out = append(out, candidate{text: key})
		}
		if !resp.More {
			return out, nil
		}

		// Continue after the last key, or after its whole directory.
		next := string(resp.Kvs[len(resp.Kvs)-1].Key) + "\x00"
		if dir != "" {
			next = clientv3.GetPrefixRangeEnd(dir)
		}
		// There are enough candidates: only keys outside their common prefix can still change the completion.
		if len(out) >= keyCandidateLimit {
			common := commonPrefix(out[0].text, out[len(out)-1].text)
			if common == typed {
				return out, nil
			}
			next = clientv3.GetPrefixRangeEnd(common)
		}

		pastPrefix := typed != "" && next >= end
		if next <= from || pastPrefix {
			return out, nil
		}
		from = next
	}
}

// commonPrefix returns the longest common prefix of a and b. In a sorted list, all words between
// them have it too.
func commonPrefix(a, b string) string {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return a[:n]
}
