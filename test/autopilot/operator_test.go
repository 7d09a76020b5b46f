//go:build linux

package autopilot_test

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/cmd/conclave/commands"
	"github.com/conclave-kv/conclave/internal/testkit"
)

// Every cluster gets this key when it has formed, and every later member must have it.
const key, value = "written", "at the beginning"

// user has the credentials of a client: flags for commands, and a client for the JSON gateway.
type user struct {
	flags  []string
	client http.Client
}

// newUser issues a certificate on the host of a member. If the group has no built-in CA, the user has none.
func (g *group) newUser(name string, on host) *user {
	g.t.Helper()
	transport := new(http.Transport)
	g.t.Cleanup(transport.CloseIdleConnections)
	u := &user{client: http.Client{Transport: transport, Timeout: 10 * time.Second}}
	if g.SecretFile == "" {
		return u
	}

	dir := filepath.Join(g.t.TempDir(), name)
	g.await("a certificate for "+name, func() error {
		_, err := g.command("cert", "issue", "--profile", "client", "--cn", name, "--out", dir, "--data-dir", on.Dir, "--host-key-file", g.hostKey(on.Name))
		return err
	})

	cert := filepath.Join(dir, name+".pem")
	key := filepath.Join(dir, name+"-key.pem")
	pair, err := tls.LoadX509KeyPair(cert, key)
	must(g.t, err)
	u.flags = []string{"--cacert", filepath.Join(dir, "ca.pem"), "--cert", cert, "--key", key}
	// The commands verify the servers. These requests only observe, also across CA rotations.
	transport.TLSClientConfig = &tls.Config{Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true}
	return u
}

// command runs a conclave command once, and returns all that it prints.
func (g *group) command(args ...string) (string, error) {
	var out testkit.Buffer
	line, err := cmdline.Arrange(cmdline.NewApp(cmdline.Streams{In: strings.NewReader(""), Out: &out, Err: &out}, commands.All()), args)
	if err == nil {
		err = line.App.RunContext(g.t.Context(), line.Argv())
	}
	if err != nil {
		err = fmt.Errorf("conclave %s: %w\n%s", strings.Join(args, " "), err, out.String())
	}
	return out.String(), err
}

// try sends a command to a member once.
func (g *group) try(as *user, via string, args ...string) (string, error) {
	return g.command(slices.Concat(args, as.flags, []string{"--endpoints", g.host(via).ClientURL})...)
}

// run repeats a command of the operator until it succeeds, as after an election.
func (g *group) run(via string, args ...string) {
	g.t.Helper()
	g.runUnless("", via, args...)
}

// runUnless is run for a command that fails with the text done if an earlier attempt took effect.
func (g *group) runUnless(done, via string, args ...string) {
	g.t.Helper()
	g.await(args[0], func() error {
		if i := slices.Index(args, "--out"); i >= 0 {
			must(g.t, os.RemoveAll(args[i+1]))
		}
		_, err := g.try(g.admin, via, args...)
		if err != nil && done != "" && strings.Contains(err.Error(), done) {
			return nil
		}
		return err
	})
}

// call sends one request to the JSON gateway of a member.
func (g *group) call(m host, route string, request, response any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	resp, err := g.admin.client.Post(m.ClientURL+"/v3/"+route, "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if body, err = io.ReadAll(resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		return errors.Join(err, fmt.Errorf("%s responds with %s: %s", m.Name, resp.Status, body))
	}
	return json.Unmarshal(body, response)
}

type member struct {
	ID        uint64 `json:",string"`
	Name      string
	PeerURLs  []string
	IsLearner bool
}

// members returns the committed membership, by the names of the hosts.
func (g *group) members(via host) (map[string]member, error) {
	var list struct{ Members []member }
	err := g.call(via, "cluster/member/list", map[string]bool{"linearizable": true}, &list)
	byHost := map[string]member{}
	for _, e := range list.Members {
		byHost[g.Members[slices.IndexFunc(g.Members, func(m host) bool { return m.PeerURL == e.PeerURLs[0] })].Name] = e
	}
	return byHost, err
}

// id returns the member ID of a host in hex, as another member knows it.
func (g *group) id(name, via string) (id string) {
	g.t.Helper()
	g.await("the ID of "+name, func() error {
		members, err := g.members(g.host(via))
		id = fmt.Sprintf("%x", members[name].ID)
		return err
	})
	return id
}

// awaitVoters waits until exactly these hosts are voters, and all that run know it. There may be learners.
func (g *group) awaitVoters(names string) {
	g.t.Helper()
	g.awaitMembers(names, func(e member) bool { return !e.IsLearner })
}

// awaitAllMembers is awaitVoters for voters and learners together.
func (g *group) awaitAllMembers(names string) {
	g.t.Helper()
	g.awaitMembers(names, func(member) bool { return true })
}

func (g *group) awaitMembers(names string, counts func(member) bool) {
	g.t.Helper()
	g.await("the members "+names, func() error {
		for _, m := range g.hosts(names) {
			if m.Daemon == nil {
				continue
			}
			members, err := g.members(m)
			if err != nil {
				return err
			}

			var got []string
			for name, e := range members {
				if counts(e) {
					got = append(got, name)
				}
			}
			if slices.Sort(got); strings.Join(got, " ") != names {
				return fmt.Errorf("%s lists %+v", m.Name, members)
			}
		}
		return nil
	})
}

// awaitData waits until the hosts are the voters, and checks that each has the key from the beginning.
func (g *group) awaitData(names string) {
	g.t.Helper()
	g.awaitVoters(names)
	for _, m := range g.hosts(names) {
		var got struct{ Kvs []struct{ Value []byte } }
		g.await("a read on "+m.Name, func() error { return g.call(m, "kv/range", map[string][]byte{"key": []byte(key)}, &got) })
		if len(got.Kvs) != 1 || string(got.Kvs[0].Value) != value {
			g.t.Fatalf("%s has %q, want %q", m.Name, got.Kvs, value)
		}
	}
}

type report struct {
	Size     int
	Standbys []string
	NoSecret bool `json:"no_secret"`
}

// awaitReport waits until a member's description of autopilot meets a condition.
func (g *group) awaitReport(name string, holds func(report) bool) {
	g.t.Helper()
	g.await("the report of "+name, func() error {
		var got struct{ Autopilot report }
		if err := g.call(g.host(name), "conclave/debug/raft", struct{}{}, &got); err != nil || holds(got.Autopilot) {
			return err
		}
		return fmt.Errorf("it is %+v", got.Autopilot)
	})
}

func (g *group) awaitTarget(name string, size int) {
	g.t.Helper()
	g.awaitReport(name, func(r report) bool { return r.Size == size })
}
