//go:build interop

package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
	"github.com/conclave-kv/conclave/test/testproc"
)

// etcdctl has the access that user add has granted, until the purge.
func TestInterop_userAccess(t *testing.T) {
	t.Parallel()
	testcluster.RealTime(t, "commands connect through real sockets")
	c := testcluster.Start(t, 3, testcluster.Options{Secure: true})
	dir := t.TempDir()
	as := func(program, files, line string) (string, error) {
		flags := " --endpoints " + strings.Join(c.Endpoints(), ",") + " --cacert ca.pem --cert " + files + ".pem --key " + files + "-key.pem "
		return testproc.Try(dir, "", words(program+flags+line)...)
	}
	admin := func(line string) {
		t.Helper()
		if out, err := as("conclave", "root", line); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
	etcdctl := func(files, line, want string) {
		t.Helper()
		if out, _ := as(realTool(t, "etcdctl"), files, "--command-timeout 3s "+line); !strings.Contains(out, want) {
			t.Errorf("etcdctl %s with %s: want %q:\n%s", line, files, want, out)
		}
	}

	testproc.Run(t, dir, "conclave", "cert", "issue", "root", "--cluster-secret-file", c.SecretFile, "--data-dir", c.Members[0].Dir)
	admin("user add root --role root --no-password")
	admin("auth enable")
	admin("put /shared/k shared")

	admin("user add web --readwrite /web/ --read /shared/ --cert-out web")
	etcdctl("web/web", "put /web/k own", "OK")
	etcdctl("web/web", "get /shared/k", "shared\n")
	etcdctl("web/web", "put /shared/k v", "permission denied")
	etcdctl("web/web", "get /web", "permission denied")

	admin("user delete web --purge")
	etcdctl("web/web", "get /web/k", "bad certificate")
	admin("user add web --readwrite /web/ --cert-out again")
	etcdctl("again/web", "get /web/k", "own\n")
	etcdctl("web/web", "get /web/k", "bad certificate")
}

// Both commands send only ordinary requests.
func TestInterop_userAccessWithOtherServers(t *testing.T) {
	t.Parallel()
	const add = "user add web --readwrite /web/ --role root "
	expect := func(t *testing.T, run func(...string) (string, error), line string, fails bool, want string) {
		t.Helper()
		if out, err := run(words(line)...); (err != nil) != fails || !strings.Contains(out, want) {
			t.Errorf("%s: want %q, and a failure: %t:\n%s", line, want, fails, out)
		}
	}

	t.Run("etcd", func(t *testing.T) {
		t.Parallel()
		endpoint := startEtcd(t, "http://127.0.0.1:2")
		run := func(args ...string) (string, error) {
			return testproc.Try(t.TempDir(), "", append([]string{"conclave", "--endpoints", endpoint}, args...)...)
		}
		expect(t, run, add+"--cert-out web", true, "nothing was changed: cannot issue a certificate")
		expect(t, run, add+"--no-password", false, `grant user "web" the role "root"`)
		expect(t, run, add+"--no-password", false, "already has this access")
		expect(t, run, "user add root:secret --role root", false, "logs in with a password")
		expect(t, run, "auth enable", false, "Enabled")
		expect(t, run, "--user root:secret user delete web --purge", false, "no certificate is revoked")
		expect(t, run, "--user root:secret user delete web --purge", true, "no user, certificate or join token")
	})

	t.Run("latest release", func(t *testing.T) {
		t.Parallel()
		c := testproc.NewCluster(t, 1)
		c.Secret = filepath.Join(c.Dir, "cluster.secret")
		testproc.Run(t, c.Dir, "conclave", "cluster-secret", "new", "--out", c.Secret)
		m := c.Members[0]
		c.Program = released.Latest.Binary(t)
		c.Launch()
		c.AwaitReady()
		m.Retry("nothing to finish", c.Program, "upgrade", "status")

		testproc.Run(t, c.Dir, "conclave", "cert", "issue", "root", "--data-dir", m.DataDir, "--cluster-secret-file", c.Secret)
		run := func(args ...string) (string, error) {
			return testproc.Try(c.Dir, "", append(words("conclave --cacert ca.pem --cert root.pem --key root-key.pem --endpoints "+m.ClientURL()), args...)...)
		}
		expect(t, run, add+"--cert-out web", false, `client certificate of "web"`)
		expect(t, run, add+"--cert-out web", false, "kept ")
		expect(t, run, add+"--join-token web.token", false, "wrote web.token")
		expect(t, run, "user delete web --purge", false, `delete role "user:web"`)
		expect(t, run, "cert verify web/web.pem", true, "revoked")
	})
}
