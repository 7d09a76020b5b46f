package cluster_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-kv/conclave/audit"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// startAudited starts n members with an audit log at the given level. file returns the path of a member's log.
func startAudited(t *testing.T, n int, level string, opts testcluster.Options) (c *testcluster.Cluster, file func(i int) string) {
	t.Helper()
	dir := t.TempDir()
	file = func(i int) string { return filepath.Join(dir, fmt.Sprintf("audit%d.log", i)) }
	configure := opts.Configure
	opts.Configure = func(i int, cfg *daemon.Config) {
		if configure != nil {
			configure(i, cfg)
		}
		cfg.AuditLog = file(i)
		cfg.AuditLevel = level
		cfg.AuditAnchorInterval = 100 * time.Millisecond
		cfg.AuditFailClosed = true
	}
	return testcluster.Start(t, n, opts), file
}

// readAuditLog returns the parsed records of an audit log, and its raw text.
func readAuditLog(t *testing.T, name string) (out []map[string]any, text string) {
	t.Helper()
	raw, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(raw)) {
		var r map[string]any
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			t.Fatalf("%v: %s", err, line)
		}
		out = append(out, r)
	}
	return out, string(raw)
}

// hasRecord reports whether a record has all the given fields, which are name/value pairs. Values are compared as fmt
// prints them, and "-" means that the field must be absent.
func hasRecord(records []map[string]any, fields ...string) bool {
	for _, r := range records {
		matches := true
		for i := 0; i < len(fields); i += 2 {
			v, present := r[fields[i]]
			absentAsWanted := fields[i+1] == "-" && !present
			equal := present && fmt.Sprint(v) == fields[i+1]
			matches = matches && (absentAsWanted || equal)
		}
		if matches {
			return true
		}
	}
	return false
}

func b64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// No record may hold these secrets: values, passwords, tokens.
const (
	secretValue    = "the-value-of-a-key"
	secretPassword = "the-password-of-carol"
)

// Each completed request is recorded with its user, authentication method, client address, target and result.
// Values and secrets are not recorded.
func TestAudit_whatIsRecorded(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, file := startAudited(t, 1, "all", testcluster.Options{})
		url := c.Members[0].ClientURL
		ctx := testContext(t)
		anonymous := client(t, url)
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}

		_, err := anonymous.Put(ctx, "before", secretValue)
		must(err)
		setUpUsers(t, anonymous)
		root := userClient(t, "root", url)
		alice := userClient(t, "alice", url)
		_, err = root.UserAdd(ctx, "carol", secretPassword)
		must(err)

		// Allowed key-value requests.
		_, err = alice.Put(ctx, "a/1", secretValue)
		must(err)
		_, err = alice.Get(ctx, "a/", clientv3.WithPrefix())
		must(err)
		_, err = alice.Txn(ctx).If(clientv3.Compare(clientv3.Value("a/1"), "=", secretValue)).
			Then(clientv3.OpPut("a/2", secretValue), clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpDelete("a/3", clientv3.WithPrefix())}, nil)).
			Else(clientv3.OpGet("a/4")).Commit()
		must(err)

		// Denied key-value requests.
		_, err = alice.Put(ctx, "b/1", secretValue)
		if err == nil {
			t.Fatal("alice's put succeeded without permission")
		}
		_, err = alice.Txn(ctx).Then(clientv3.OpPut("b/2", secretValue)).Commit()
		if err == nil {
			t.Fatal("alice's transaction succeeded without permission")
		}
		_, err = client(t, url).Get(ctx, "a/1")
		if err == nil {
			t.Fatal("an anonymous read succeeded")
		}

		grant, err := alice.Grant(ctx, 60)
		must(err)
		_, err = alice.Put(ctx, "a/leased", secretValue, clientv3.WithLease(grant.ID))
		must(err)
		_, err = alice.KeepAliveOnce(ctx, grant.ID)
		must(err)
		_, err = alice.Delete(ctx, "a/1")
		must(err)

		// A permission change and logins.
		_, err = root.RoleGrantPermission(ctx, "a", "c/", "c0", clientv3.PermissionType(clientv3.PermRead))
		must(err)
		login, err := root.Authenticate(ctx, "carol", secretPassword)
		must(err)
		if _, err := root.Authenticate(ctx, "carol", "not "+secretPassword); err == nil {
			t.Fatal("a login with a wrong password succeeded")
		}

		// Streams: an allowed and a denied watch, keep-alives and a snapshot.
		watchCtx, stop := context.WithCancel(ctx)
		for _, key := range []string{"a/w", "b/w"} {
			<-alice.Watch(watchCtx, key, clientv3.WithCreatedNotify())
		}
		stop()
		session, err := concurrency.NewSession(alice)
		must(err)
		must(session.Close())
		snapshot, err := root.Snapshot(ctx)
		must(err)
		_, err = io.Copy(io.Discard, snapshot)
		must(err)
		must(snapshot.Close())

		// Rejected requests to the JSON gateway.
		token := login.Token
		if code, _ := post(t, nil, url, "/v3/kv/put", token, `{"key":"`+b64("b/json")+`","value":"`+b64(secretValue)+`"}`); code != http.StatusForbidden {
			t.Fatalf("carol puts: %d", code)
		}
		if code, _ := post(t, nil, url, "/v3/kv/range", "no-such-token", `{"key":"`+b64("a/1")+`"}`); code != http.StatusUnauthorized {
			t.Fatalf("a bad token: %d", code)
		}
		crossOrigin, err := http.NewRequestWithContext(ctx, http.MethodPost, url+"/v3/kv/put", strings.NewReader("{}"))
		must(err)
		crossOrigin.Header.Set("Origin", "https://evil.example")
		resp, err := testcluster.HTTPClient(t, nil).Do(crossOrigin)
		must(err)
		must(resp.Body.Close())
		c.Stop()

		records, text := readAuditLog(t, file(0))
		for _, secret := range []string{secretValue, secretPassword, token, "no-such-token"} {
			if strings.Contains(text, secret) || strings.Contains(text, b64(secret)) {
				t.Errorf("%q is in the log", secret)
			}
		}

		for _, want := range [][]string{
			{"event", "start", "level", "all"}, {"event", "stop"},
			{"rpc", "/etcdserverpb.KV/Put", "key", b64("before"), "user", "-", "proof", "none", "auth", "off", "decision", "allowed", "code", "OK", "revision", "2"},
			{"rpc", "/etcdserverpb.Auth/AuthEnable", "decision", "allowed"},
			{"rpc", "/etcdserverpb.Auth/Authenticate", "user", "alice", "proof", "password", "decision", "allowed"},
			{"rpc", "/etcdserverpb.Auth/UserAdd", "user", "root", "proof", "token", "name", "carol", "auth", "-"},
			{"rpc", "/etcdserverpb.KV/Put", "key", b64("a/1"), "user", "alice", "proof", "token", "decision", "allowed", "revision", "3", "auth", "-", "via", "-"},
			{"rpc", "/etcdserverpb.KV/Range", "key", b64("a/"), "range_end", b64("a0"), "user", "alice", "decision", "allowed", "revision", "3"},
			{"rpc", "/etcdserverpb.KV/Txn", "user", "alice", "decision", "allowed", "succeeded", "true", "revision", "4", "ops", fmt.Sprint([]any{
				map[string]any{"op": "compare", "in": "if", "key": b64("a/1")}, map[string]any{"op": "put", "in": "then", "key": b64("a/2")},
				map[string]any{"op": "delete", "in": "then/then", "key": b64("a/3"), "range_end": b64("a/4")}, map[string]any{"op": "range", "in": "else", "key": b64("a/4")}})},
			{"rpc", "/etcdserverpb.KV/Put", "key", b64("b/1"), "user", "alice", "decision", "denied", "code", "PermissionDenied", "error", "etcdserver: permission denied", "revision", "-"},
			{"rpc", "/etcdserverpb.KV/Txn", "user", "alice", "decision", "denied", "ops", fmt.Sprint([]any{map[string]any{"op": "put", "in": "then", "key": b64("b/2")}})},
			{"rpc", "/etcdserverpb.KV/Range", "key", b64("a/1"), "user", "-", "proof", "none", "decision", "denied", "code", "InvalidArgument"},
			{"rpc", "/etcdserverpb.Lease/LeaseGrant", "user", "alice", "granted", fmt.Sprint(float64(grant.ID)), "ttl", "60"},
			{"rpc", "/etcdserverpb.Lease/LeaseKeepAlive", "user", "alice", "decision", "allowed"},
			{"rpc", "/etcdserverpb.KV/DeleteRange", "key", b64("a/1"), "deleted", "1"},
			{"rpc", "/etcdserverpb.Auth/RoleGrantPermission", "role", "a", "permission", "READ", "key", b64("c/"), "range_end", b64("c0")},
			{"rpc", "/etcdserverpb.Auth/Authenticate", "user", "carol", "proof", "password", "decision", "denied"},
			{"rpc", "/etcdserverpb.Watch/Watch", "key", b64("a/w"), "user", "alice", "decision", "allowed"},
			{"rpc", "/etcdserverpb.Watch/Watch", "key", b64("b/w"), "user", "alice", "decision", "denied"},
			{"rpc", "/etcdserverpb.Maintenance/Snapshot", "user", "root", "decision", "allowed"},
			{"rpc", "/etcdserverpb.KV/Put", "key", b64("b/json"), "user", "carol", "proof", "token", "via", "json", "decision", "denied"},
			{"rpc", "/etcdserverpb.KV/Range", "key", b64("a/1"), "user", "-", "via", "json", "decision", "denied", "code", "Unauthenticated"},
			{"rpc", "POST /v3/kv/put", "decision", "denied", "code", "403"},
		} {
			if !hasRecord(records, want...) {
				t.Errorf("no record of %q", want)
			}
		}

		for _, r := range records {
			if _, isRPC := r["rpc"]; isRPC && !strings.HasPrefix(fmt.Sprint(r["remote"]), "127.0.0.1:") {
				t.Errorf("unexpected remote address %v", r["remote"])
			}
		}
		if t.Failed() {
			t.Log(text)
		}
	})
}

// At level writes, reads are recorded only if they are denied. At level denied, only denied
// requests are recorded.
func TestAudit_levels(t *testing.T) {
	for level, wants := range map[string]map[string]bool{
		"denied": {"KV/Put allowed": false, "KV/Txn allowed": false, "KV/Range denied": true},
		"writes": {"KV/Put allowed": true, "KV/Txn allowed": true, "KV/Range denied": true},
	} {
		t.Run(level, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c, file := startAudited(t, 1, level, testcluster.Options{})
				url := c.Members[0].ClientURL
				setUpUsers(t, client(t, url))
				alice := userClient(t, "alice", url)
				ctx := testContext(t)

				for _, op := range []clientv3.Op{
					clientv3.OpPut("a/1", "v"), clientv3.OpGet("a/1"), clientv3.OpGet("b"),
					clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpGet("a/1")}, nil), clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut("a/1", "v")}, nil),
				} {
					_, _ = alice.Do(ctx, op)
				}

				c.Stop()
				records, text := readAuditLog(t, file(0))
				for call, want := range wants {
					method, decision, _ := strings.Cut(call, " ")
					if hasRecord(records, "rpc", "/etcdserverpb."+method, "decision", decision) != want {
						t.Errorf("%s: want %t in\n%s", call, want, text)
					}
				}
				if hasRecord(records, "rpc", "/etcdserverpb.KV/Range", "decision", "allowed") || strings.Count(text, "KV/Txn") > 1 {
					t.Errorf("a read is recorded:\n%s", text)
				}
			})
		})
	}
}

// Members store each other's audit anchors across restarts and leader changes. Only administrators can read them.
func TestAudit_anchoredByAll(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, file := startAudited(t, 3, "writes", testcluster.Options{})
		setUpUsersOn(t, c)
		ctx := testContext(t)
		id := c.Members[1].Daemon.ID()

		if _, err := userClient(t, "alice", c.Members[1].ClientURL).Put(ctx, "a/1", "v"); err != nil {
			t.Fatal(err)
		}
		c.Members[1].Stop()
		launchAll(c.Members[1])
		c.Members[1].Stop()

		for _, i := range []int{0, 2} {
			root := userClient(t, "root", c.Members[i].ClientURL)
			v := &audit.Verifier{Anchors: func(member string) ([]audit.Head, error) {
				r, err := conclavepb.NewAuditClient(root.ActiveConnection()).Anchors(ctx, &conclavepb.AnchorsRequest{Member: id})
				var heads []audit.Head
				for _, a := range r.GetAnchors() {
					heads = append(heads, audit.Head{Seq: a.GetSeq(), Hash: audit.Hash(a.GetHash())})
				}
				return heads, err
			}}

			f, err := os.Open(file(1))
			if err != nil {
				t.Fatal(err)
			}
			if err := v.Read(f.Name(), f); err != nil {
				t.Fatal(err)
			}
			_ = f.Close()
			if summary := v.End(); len(v.Problems) > 0 || summary.Anchored != summary.Last || summary.Last < 5 {
				t.Errorf("member %d: %v, %+v", i, v.Problems, summary)
			}
		}

		cc, err := grpc.NewClient(strings.TrimPrefix(c.Members[0].ClientURL, "http://"), testcluster.DialOption(t), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		defer cc.Close()
		login, err := client(t, c.Members[0].ClientURL).Authenticate(ctx, "alice", "alice")
		if err != nil {
			t.Fatal(err)
		}

		aliceCtx := metadata.AppendToOutgoingContext(ctx, "token", login.Token)
		if r, err := conclavepb.NewAuditClient(cc).Anchors(aliceCtx, &conclavepb.AnchorsRequest{Member: id}); err == nil {
			t.Errorf("alice is not an administrator, but got %v", r)
		}
	})
}

// With the built-in CA, a record names the certificate's holder, whether or not users exist.
func TestAudit_certificates(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, file := startAudited(t, 1, "writes", testcluster.Options{Secure: true})
		alice := secureClient(t, c, "alice")
		ctx := testContext(t)

		if _, err := alice.Put(ctx, "a/1", "v"); err != nil {
			t.Fatal(err)
		}
		setUpUsers(t, alice)
		if _, err := alice.Put(ctx, "a/2", "v"); err != nil {
			t.Fatal(err)
		}
		if code, _ := post(t, c.ClientTLS("poor"), c.Members[0].ClientURL, "/v3/kv/put", "", `{"key":"`+b64("a/3")+`"}`); code != http.StatusForbidden {
			t.Fatalf("poor puts: %d", code)
		}

		c.Stop()
		records, text := readAuditLog(t, file(0))
		for _, want := range [][]string{
			{"key", b64("a/1"), "user", "alice", "proof", "certificate", "certificate_cn", "alice", "auth", "off"},
			{"key", b64("a/2"), "user", "alice", "proof", "certificate", "certificate_cn", "alice", "auth", "-", "decision", "allowed"},
			{"key", b64("a/3"), "user", "poor", "proof", "certificate", "via", "json", "decision", "denied"},
		} {
			if !hasRecord(records, want...) {
				t.Errorf("no record of %q in\n%s", want, text)
			}
		}
		if !strings.Contains(text, `"certificate_uri":"conclave://`) || !strings.Contains(text, `"certificate_serial":"`) {
			t.Error("the record does not identify the certificate")
		}
	})
}

// Records distinguish signed tokens from tokens that the members store.
func TestAudit_jwt(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		key := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(key, []byte("a-key-that-nobody-else-has-0123456789"), 0o600); err != nil {
			t.Fatal(err)
		}
		c, file := startAudited(t, 1, "writes", testcluster.Options{Configure: func(_ int, cfg *daemon.Config) {
			cfg.AuthToken = "jwt,sign-method=HS256,priv-key=" + key
		}})

		setUpUsers(t, client(t, c.Members[0].ClientURL))
		if _, err := userClient(t, "alice", c.Members[0].ClientURL).Put(testContext(t), "a/1", "v"); err != nil {
			t.Fatal(err)
		}

		c.Stop()
		records, text := readAuditLog(t, file(0))
		// "eyJ" is how the base64-encoded header of a JWT begins.
		if !hasRecord(records, "key", b64("a/1"), "user", "alice", "proof", "jwt", "decision", "allowed") || strings.Contains(text, "eyJ") {
			t.Errorf("recorded\n%s", text)
		}
	})
}
