package commands

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/settings"
	"github.com/conclave-kv/conclave/internal/base/term"
)

// bashBreaks is bash's default for COMP_WORDBREAKS.
const bashBreaks = " \t\n\"'><=;|&(:"

// complete returns the output of the hidden command for a line, and whether files may follow.
func complete(t *testing.T, shell, line string) (out string, files bool) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	app := newApp(cmdline.Streams{In: strings.NewReader(line), Out: &stdout, Err: &stderr})
	err := app.RunContext(t.Context(), []string{"conclave", Candidates, shell, bashBreaks})
	if stderr.Len() > 0 {
		t.Errorf("%s: unexpected output %q", line, stderr.String())
	}
	return strings.Join(strings.Fields(stdout.String()), " "), err != nil
}

func TestCandidates_withoutCluster(t *testing.T) {
	t.Setenv("FORMAT_FLAG", "--write-out")
	for _, c := range []struct{ line, want string }{
		{"conclave ge", "get"},
		{"conclave endpoint ha", "hashkv"},
		{"A=b conclave endpoint ha", "hashkv"},
		{"conclave __", ""},
		{"conclave get --sort", "--sort-by"},
		{"conclave get --order ", "ASCEND DESCEND"},
		{"conclave get --order=D", "DESCEND"},
		{"conclave get x -w j", "json"},
		{"conclave get $FORMAT_FLAG j", "json"},
		{"conclave get -- --sort", ""},
		{"conclave --data-d", "--data-dir"},
		{"conclave --log-format ", "json text console"},
		{"conclave completion ", "bash zsh fish"},
		{"conclave role grant-permission r ", "read write readwrite"},
		{"conclave user add ", ""},
		{"conclave help endp", "endpoint"},
		{"conclave top --by ", "user role prefix"},
		{"conclave snapshot list ", "FILES"},
		{"conclave import --leased-keys ", "skip include"},
		{"conclave import /app/ ", "FILES"},
		{"conclave tree --sort-by ", "name size"},
		{"conclave nonsense ", ""},
		{"conclave get --nonsense ", ""},
		{"conclave put k ", ""},
		{"conclave snapshot save ", "FILES"},
		{"conclave get --cacert ", "FILES"},
		{"conclave get a >", "FILES"},
		{"conclave get $(touch ran) --so", "FILES"},
		{"conclave get `touch ran` --so", "FILES"},
		{"conclave get $NOWHERE --so", "FILES"},
		{"", "FILES"},
	} {
		got, files := complete(t, "bash", c.line)
		if files {
			got += "FILES"
		}
		if got != c.want {
			t.Errorf("%q: %q, want %q", c.line, got, c.want)
		}
	}
}

// If the cluster does not respond, completion times out quickly, and does not prompt for a password.
func TestCandidates_silentCluster(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close() //nolint:errcheck // nothing was written

	const limit = 600 * time.Millisecond // the timeout is 400 ms
	for _, flags := range []string{"", " --user alice", " --user alice:secret", " --command-timeout 1h --dial-timeout 1h"} {
		// A busy machine delays some attempts, but a wrong timeout delays all of them.
		fastest := time.Hour
		for attempt := 0; attempt < 10 && fastest > limit; attempt++ {
			start := time.Now()
			got, files := complete(t, "bash", "conclave --endpoints "+l.Addr().String()+flags+" get a")
			fastest = min(fastest, time.Since(start))

			if got != "" || files {
				t.Fatalf("%q: %q, files %v", flags, got, files)
			}
		}

		if fastest > limit {
			t.Fatalf("%q: the fastest attempt took %v, want at most %v", flags, fastest, limit)
		}
	}
}

// Each choice is in the help of its flag, and each flag exists.
func TestFlagChoices_inHelp(t *testing.T) {
	usages := map[string]string{}
	for _, f := range settings.Flags() {
		usages[f.Name] = f.Usage
	}

	add := func(path string, c *cli.Command) {
		for _, f := range c.Flags {
			usage := f.(cli.DocGenerationFlag).GetUsage()
			usages[f.Names()[0]] += usage
			usages[path+" "+f.Names()[0]] = usage
		}
	}
	app := newApp(cmdline.Streams{})
	add("", &cli.Command{Flags: app.Flags})
	eachCommand("", app.Commands, add)

	for name, choices := range flagChoices {
		for _, c := range strings.Fields(choices) {
			if !strings.Contains(usages[name], c) {
				t.Errorf("--%s has no %s in its help: %q", name, c, usages[name])
			}
		}
	}
}

func TestQuoted_staysText(t *testing.T) {
	for _, c := range []struct {
		text  string
		quote byte
		want  string
		ok    bool
	}{
		{"a/b:c=d", 0, "a/b:c=d", true},
		{"~ $(x) `y`;'\"!é", 0, "\\~\\ \\$\\(x\\)\\ \\`y\\`\\;\\'\\\"\\!é", true},
		{`a $b "c"`, '"', `a \$b \"c\"`, true},
		{"a!b", '"', "", false},
		{"$a b", '\'', "$a b", true},
		{"it's", '\'', "it's", false},
	} {
		if got, ok := quoted(c.text, c.quote); got != c.want || ok != c.ok {
			t.Errorf("%q in %q: %q %v, want %q %v", c.text, c.quote, got, ok, c.want, c.ok)
		}
	}
	for _, s := range []string{"a\nb", "a\x1b[2J", "a\tb", "\xff", "a\u202eb", "a\x00"} {
		if term.IsPrintable(s) {
			t.Errorf("%q was accepted as text", s)
		}
	}
}

// countingKV is a fake store with sorted keys, which counts requests and returned keys.
type countingKV struct {
	clientv3.KV
	keys               []string
	requests, returned int
}

func (k *countingKV) Get(_ context.Context, from string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	op := clientv3.OpGet(from, opts...)
	k.requests++
	end := string(op.RangeBytes())
	start, _ := slices.BinarySearch(k.keys, from)

	resp := &pb.RangeResponse{}
	for _, key := range k.keys[start:] {
		if end != "\x00" && key >= end {
			break
		}
		if int64(len(resp.Kvs)) == op.Limit() {
			resp.More = true
			break
		}
		resp.Kvs = append(resp.Kvs, &mvccpb.KeyValue{Key: []byte(key)})
	}
	k.returned += len(resp.Kvs)
	return (*clientv3.GetResponse)(resp), nil
}

// Completion reads only a few of a million keys, and still finds their common prefix.
func TestAskKeys_manyKeys(t *testing.T) {
	store := &countingKV{}
	for i := range 500_000 {
		store.keys = append(store.keys, fmt.Sprintf("app/%06d", i), fmt.Sprintf("many%06d", i))
	}
	store.keys = append(store.keys, "app", "app/", "zoo/a/b", "zoo/a/c", "zoo/b", "mz", "\xff\xff")
	slices.Sort(store.keys)
	cl := &clientv3.Client{KV: store}

	for _, c := range []struct{ typed, first, same string }{
		{"", "app", ""},
		{"a", "app", "app"},
		{"zoo/", "zoo/a/", "zoo/"},
		{"zoo/a/", "zoo/a/b", "zoo/a/"},
		{"m", "many000000", "m"},
		{"ma", "many000000", "many"},
		{"app/", "app/", "app/"},
		{"none", "", ""},
	} {
		store.requests = 0
		store.returned = 0
		found, err := lookupKeys(t.Context(), cl, c.typed)
		if err != nil {
			t.Fatal(err)
		}

		first := ""
		last := ""
		if len(found) > 0 {
			first, last = found[0].text, found[len(found)-1].text
		}
		if first != c.first || commonPrefix(first, last) != c.same {
			t.Errorf("%q: from %q to %q, want %q first and %q in all", c.typed, first, last, c.first, c.same)
		}
		if store.requests > 20 || store.returned > 2000 {
			t.Errorf("%q: %d requests for %d keys", c.typed, store.requests, store.returned)
		}
	}
}

// Every flag and argument whose name says that it takes an existing name is completed.
func TestCandidates_coverAllNames(t *testing.T) {
	takesName := regexp.MustCompile(`(?i)name|user|role|member|lease|context|key|prefix|id$`)
	// These are files, URLs, new names, checksums, or names in another cluster or in a snapshot.
	exempt := regexp.MustCompile(`^--(source-|dest-|new-user)|-(file|url)$|^--(key|name|preview-id|kube-namespace|discovery-srv-name|resolver-prefix|experimental-leasing-prefix)$|^filename|=peerURL|\|`)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	check := func(path, parameter string) {
		if !takesName.MatchString(parameter) || exempt.MatchString(parameter) || flagChoices[strings.TrimPrefix(parameter, "--")] != "" {
			return
		}
		// The empty endpoint keeps the lookup from connecting.
		if _, known := nameCandidates(ctx, parameter, partialLine{before: []string{"--endpoints="}}); !known {
			t.Errorf("%s: completion offers nothing for %s; add it to lookups", path, parameter)
		}
	}

	eachCommand("", All(), func(path string, c *cli.Command) {
		for _, m := range argumentPattern().FindAllStringSubmatch(c.ArgsUsage, -1) {
			if c.Name != "add" {
				check(path, m[1]+m[2])
			}
		}
		for _, f := range c.Flags {
			if _, ok := f.(*cli.StringFlag); ok && path != "doctor" && path != "reset" && path != "restore" { // which have the server's flags
				check(path, "--"+f.Names()[0])
			}
		}
	})
}
