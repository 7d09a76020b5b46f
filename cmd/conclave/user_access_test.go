package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// accessCluster is a member with the built-in CA and authentication, behind a relay that acts as root.
type accessCluster struct {
	t        *testing.T
	dir      string
	endpoint string
	// memberURL bypasses the relay.
	memberURL string
	// failIn counts the changes until one fails: 1 fails the next before it is sent, and 2 loses its response.
	failIn atomic.Int32
	// beforeUserAdd runs once, before the next request that adds a user is sent.
	beforeUserAdd atomic.Pointer[func()]
}

func startAccessCluster(t *testing.T) *accessCluster {
	t.Parallel()
	testcluster.RealTime(t, "commands connect through real sockets")
	cluster := testcluster.Start(t, 1, testcluster.Options{Secure: true})
	c := &accessCluster{t: t, dir: t.TempDir(), endpoint: cluster.Endpoints()[0], memberURL: cluster.Endpoints()[0]}
	c.run("cert issue root --out DIR --cluster-secret-file " + cluster.SecretFile + " --data-dir " + cluster.Members[0].Dir)

	c.startRelay()
	c.run("user add root --no-password --role root")
	c.run("auth enable")
	return c
}

var changingMethod = regexp.MustCompile(`/(\w+Add|\w*Grant\w+|\w+Delete|Issue|Revoke|CreateJoinToken)$`)

func (c *accessCluster) startRelay() {
	pair, err := tls.LoadX509KeyPair(filepath.Join(c.dir, "root.pem"), filepath.Join(c.dir, "root-key.pem"))
	testkit.Must(c.t, err)
	ca, err := os.ReadFile(filepath.Join(c.dir, "ca.pem"))
	testkit.Must(c.t, err)
	config := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)

	member, err := grpc.NewClient(strings.TrimPrefix(c.endpoint, "https://"), grpc.WithTransportCredentials(credentials.NewTLS(config)))
	testkit.Must(c.t, err)
	c.t.Cleanup(func() { _ = member.Close() })

	// An empty message keeps all fields as unknown ones, so it can carry any request or response.
	relay := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(stream)
		fails := func() bool { return changingMethod.MatchString(method) && c.failIn.Add(-1) == 0 }
		if strings.HasSuffix(method, "/UserAdd") {
			if hook := c.beforeUserAdd.Swap(nil); hook != nil {
				(*hook)()
			}
		}

		var request, response emptypb.Empty
		if err := stream.RecvMsg(&request); err != nil || fails() {
			return status.Error(codes.Internal, "the request was lost")
		}
		if err := member.Invoke(context.WithoutCancel(c.t.Context()), method, &request, &response); err != nil {
			return err
		}
		if fails() {
			return status.Error(codes.Internal, "the response was lost")
		}
		return stream.SendMsg(&response)
	}))

	ln, err := new(net.ListenConfig).Listen(c.t.Context(), "tcp", "127.0.0.1:0")
	testkit.Must(c.t, err)
	go func() { _ = relay.Serve(ln) }()
	c.t.Cleanup(relay.Stop)
	c.endpoint = ln.Addr().String()
}

func (c *accessCluster) try(line string) (output string, ok bool) {
	var out strings.Builder
	args := strings.Fields(strings.ReplaceAll(line, "DIR", c.dir))
	if !slices.Contains(args, "--endpoints") && !slices.Contains(args, "--data-dir") {
		args = append([]string{"--endpoints", c.endpoint}, args...)
	}
	code := runAs(cmdline.Conclave, args, cmdline.Streams{In: strings.NewReader(""), Out: &out, Err: &out})
	return out.String(), code == 0
}

func (c *accessCluster) run(line string) string {
	c.t.Helper()
	out, ok := c.try(line)
	if !ok {
		c.t.Fatalf("%s:\n%s", line, out)
	}
	return out
}

// follow runs the commands in the hints of an error.
func (c *accessCluster) follow(output string) {
	c.t.Helper()
	for _, found := range regexp.MustCompile(`(?m)^ +conclave (.*)`).FindAllStringSubmatch(output, -1) {
		c.run(found[1])
	}
}

func (c *accessCluster) may(user, action string) bool {
	_, allowed := c.try("auth explain --user " + user + " " + action)
	return allowed
}

// wantAccess checks the access of a user with --readwrite /web/ --read /shared/.
func (c *accessCluster) wantAccess(user string) {
	c.t.Helper()
	for action, want := range map[string]bool{"put /web/k": true, "get /shared/k": true, "put /shared/k": false, "get /web": false} {
		if got := c.may(user, action); got != want {
			c.t.Errorf("%s may %s: %t, want %t", user, action, got, want)
		}
	}
}

func TestUserAdd_existingUsersAndRoles(t *testing.T) {
	const add = "user add NAME --readwrite /web/ --read /shared/ --cert-out DIR/NAME"
	const bareUser = "user add NAME --no-password"
	c := startAccessCluster(t)
	c.run("role add team")

	for name, test := range map[string]struct {
		before   []string
		output   string
		refused  bool
		followed bool // after the printed commands, the user has the access
	}{
		"new":               {output: `grant role "user:NAME" the right "renew"`},
		"repeated":          {before: []string{add}, output: "already has this access\nkept "},
		"elsewhere":         {before: []string{add + "2"}, output: "already has this access\nwrote "},
		"bare":              {before: []string{bareUser}, output: `grant user "NAME" the role`},
		"revoked":           {before: []string{bareUser, "cert issue NAME --out DIR/old", "cert revoke --user NAME"}, output: "wrote "},
		"early-certificate": {before: []string{"cert issue NAME --out DIR/old"}, output: "now have its access:\n\tclient certificate "},
		"part-of-role":      {before: []string{"role add user:NAME", "role grant-permission user:NAME readwrite /shared/ --prefix"}, output: "replacing readwrite"},
		"left-role":         {before: []string{add + "2", "user delete NAME"}, output: `add user "NAME"`},

		"password":    {before: []string{"user add NAME:secret"}, output: "has a password", refused: true},
		"other-role":  {before: []string{bareUser + " --role team"}, output: "has other access: no permissions (roles: team)", refused: true, followed: true},
		"extra-role":  {before: []string{add + "2 --role team"}, output: "has other access", refused: true, followed: true},
		"less":        {before: []string{bareUser + " --read /web/"}, output: "has other access: read on", refused: true, followed: true},
		"more":        {before: []string{add + "2 --read /more/"}, output: "has other access", refused: true, followed: true},
		"certificate": {before: []string{bareUser, "cert issue NAME --out DIR/old"}, output: "would gain this access: client", refused: true, followed: true},
		"token":       {before: []string{bareUser, "join-token create --user NAME --out -"}, output: "would gain this access: join", refused: true, followed: true},
		"shared-role": {before: []string{"role add user:NAME", "user add NAME2 --no-password --role user:NAME"}, output: `affect user "NAME2"`, refused: true},
		"wider-role":  {before: []string{"role add user:NAME", "role grant-right user:NAME backup"}, output: "allows more than", refused: true},
		"old-files":   {before: []string{add, "user delete NAME --purge"}, output: "not a valid certificate", refused: true},
	} {
		named := strings.NewReplacer("NAME", name).Replace
		for _, line := range test.before {
			c.run(named(line))
		}

		state := func() string { return fmt.Sprint(c.run("auth export"), strings.Count(c.run("cert list"), "\n")) }
		before := state()
		_, dryRunOK := c.try(named(add) + " --dry-run")
		if dryRunOK == test.refused || state() != before {
			t.Errorf("%s: the dry run has succeeded: %t, or has changed something", name, dryRunOK)
		}

		out, ok := c.try(named(add))
		if ok == test.refused || !strings.Contains(out, named(test.output)) {
			t.Errorf("%s: want %q, and a refusal: %t:\n%s", name, test.output, test.refused, out)
		}
		if test.refused && state() != before {
			t.Errorf("%s: the refused command has changed something", name)
		}

		if test.followed {
			c.follow(out)
		}
		if test.followed || !test.refused {
			c.wantAccess(name)
		}
	}
}

// Whoever knows the password of a user without roles must not gain the access that is meant for a new user of that name.
func TestUserAdd_earlierPassword(t *testing.T) {
	c := startAccessCluster(t)
	c.run("user add bob:old")

	var refusal string
	for _, login := range []string{"bob:new", "bob"} {
		out, ok := c.try("user add " + login + " --readwrite /web/ --read /shared/")
		if ok || !strings.Contains(out, "would gain this access: its password") || c.may("bob", "get /web/k") {
			t.Fatalf("%s: want a refusal that changes nothing:\n%s", login, out)
		}
		refusal = out
	}

	c.follow(refusal)
	c.wantAccess("bob")
}

// A simultaneous user add for the same name grants its own prefixes to the same role.
func TestUserAdd_roleChangedMeanwhile(t *testing.T) {
	c := startAccessCluster(t)
	for name, grant := range map[string]string{"wider": "read /other/", "replaced": "readwrite /web/"} {
		c.beforeUserAdd.Store(new(func() {
			if out, ok := c.try("role grant-permission --prefix user:" + name + " " + grant); !ok {
				t.Error(out)
			}
		}))

		out, ok := c.try("user add " + name + " --read /web/ --cert-out DIR/" + name)
		if ok || !strings.Contains(out, "another command changed role") {
			t.Errorf("%s: want a refusal:\n%s", name, out)
		}
		if list := c.run("cert list"); strings.Contains(list, name) {
			t.Errorf("%s has a certificate:\n%s", name, list)
		}
	}
}

// failEachRequest runs a command for a new name, with a failure before and after each of its changes in turn. It
// calls check with the name after each failure.
func (c *accessCluster) failEachRequest(prefix, before, command string, requests int, check func(name string)) {
	c.t.Helper()
	for n := 1; n <= 2*requests+1; n++ {
		name := fmt.Sprint(prefix, n)
		if before != "" {
			c.run(strings.ReplaceAll(before, "NAME", name))
		}

		c.failIn.Store(int32(n))
		out, ok := c.try(strings.ReplaceAll(command, "NAME", name))
		c.failIn.Store(0)
		if ok != (n > 2*requests) || (!ok && !strings.Contains(out, "repeat the command")) {
			c.t.Fatalf("%s, with failure %d:\n%s", command, n, out)
		}
		check(name)
	}
}

func TestUserAdd_repeatedAfterEachFailure(t *testing.T) {
	c := startAccessCluster(t)
	for prefix, credential := range map[string]string{"cert": "--cert-out DIR/NAME", "token": "--join-token DIR/NAME.token"} {
		add := "user add NAME --readwrite /web/ --read /shared/ " + credential
		c.failEachRequest(prefix, "", add, 7, func(name string) {
			if c.may(name, "put /web/k") != c.may(name, "get /shared/k") {
				t.Errorf("%s has a part of its role", name)
			}
			c.run(strings.ReplaceAll(add, "NAME", name))
			c.wantAccess(name)
		})
	}
}

// A user with one of two roles has other access, so the repetition prints the command for the second.
func TestUserAdd_failureBetweenRoles(t *testing.T) {
	const add = "user add NAME --no-password --readwrite /web/ --role reader"
	c := startAccessCluster(t)
	c.run("role add reader")
	c.run("role grant-permission reader read /shared/ --prefix")

	c.failEachRequest("app", "", add, 5, func(name string) {
		repetition := strings.ReplaceAll(add, "NAME", name)
		if out, ok := c.try(repetition); !ok {
			c.follow(out)
			c.run(repetition)
		}
		c.wantAccess(name)
	})
}

func TestUserPurge_repeatedAfterEachFailure(t *testing.T) {
	c := startAccessCluster(t)
	c.failEachRequest("app", "user add NAME --read /web/ --cert-out DIR/NAME", "user delete NAME --purge", 3, func(name string) {
		c.run("user delete " + name + " --purge")
		if state := c.run("auth export"); strings.Contains(state, name) {
			t.Errorf("%s is left:\n%s", name, state)
		}
		if list := c.run("cert list"); !regexp.MustCompile(name + `, .*revoked`).MatchString(list) {
			t.Errorf("the certificate of %s is not revoked:\n%s", name, list)
		}
	})
}
