package consoleproxy

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// revertFixture is a proxy for a real member.
type revertFixture struct {
	t      *testing.T
	proxy  *Proxy
	client *clientv3.Client
	token  string // of the login at the page
}

// startReverts starts a proxy that logs in as root once authentication is enabled.
func startReverts(t *testing.T) *revertFixture {
	testcluster.RealTime(t, "the proxy listens on a real socket")
	members := testcluster.Start(t, 1, testcluster.Options{})
	cluster := client.Options{
		Endpoints: members.Endpoints(), Dialer: testcluster.Dialer(t), Auth: &clientv3.AuthConfig{Username: "root", Password: "pw"},
	}

	f := &revertFixture{t: t}
	var err error
	f.client, err = cluster.Connect()
	f.check(err)
	t.Cleanup(func() { f.client.Close() })

	f.proxy, err = Start(t.Context(), Options{Cluster: cluster})
	f.check(err)
	t.Cleanup(func() { f.check(f.proxy.Close()) })
	return f
}

func (f *revertFixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// must fails the test if a call has failed.
func (f *revertFixture) must(_ any, err error) {
	f.t.Helper()
	f.check(err)
}

func (f *revertFixture) put(key, value string) (revision int64) {
	f.t.Helper()
	resp, err := f.client.Put(f.t.Context(), key, value)
	f.check(err)
	return resp.Header.Revision
}

func (f *revertFixture) assertValue(key, want string) {
	f.t.Helper()
	resp, err := f.client.Get(f.t.Context(), key)
	f.check(err)
	got := ""
	for _, kv := range resp.Kvs {
		got = string(kv.Value)
	}
	if got != want {
		f.t.Errorf("%s is %q, want %q", key, got, want)
	}
}

// call sends a request as the page does, and returns the message of its error, or "".
func (f *revertFixture) call(route string, request, response any) string {
	f.t.Helper()
	body, err := json.Marshal(request)
	f.check(err)
	status, text := send(f.t, f.proxy, revertPath+route, string(body), sessionHeader, f.proxy.session, "Authorization", f.token)
	if status != http.StatusOK {
		return text
	}
	if response != nil {
		f.check(json.Unmarshal([]byte(text), response))
	}
	return ""
}

func (f *revertFixture) preview(prefix string, revision int64) revertID {
	f.t.Helper()
	var id revertID
	if failure := f.call("preview", revertTarget{Prefix: []byte(prefix), Revision: revision}, &id); failure != "" {
		f.t.Fatal(failure)
	}
	return id
}

func (f *revertFixture) status() *revertStatus {
	f.t.Helper()
	var last lastRun
	if failure := f.call("status", struct{}{}, &last); failure != "" {
		f.t.Fatal(failure)
	}
	return last.Revert
}

// apply confirms a preview, and waits for the result.
func (f *revertFixture) apply(id revertID) *revertResult {
	f.t.Helper()
	if failure := f.call("apply", id, nil); failure != "" {
		f.t.Fatal(failure)
	}
	testkit.Until(f.t, "the revert to end", func() bool { return f.status().Result != nil })
	return f.status().Result
}

func (f *revertFixture) assertRefused(route string, request any, want error) {
	f.t.Helper()
	if failure := f.call(route, request, nil); !strings.Contains(failure, want.Error()) {
		f.t.Errorf("%s: got %q, want %q", route, failure, want)
	}
}

func TestReverts_refuseRequests(t *testing.T) {
	var reached atomic.Int64
	p := start(t, nil, member(t, func(http.ResponseWriter, *http.Request) { reached.Add(1) }).URL)

	for _, route := range []string{"preview", "undo", "apply", "status", "discard"} {
		for _, headers := range [][]string{
			nil,
			{sessionHeader, p.token},
			{sessionHeader, p.session, "Origin", "http://127.0.0.1:1"},
			{sessionHeader, p.session, "Sec-Fetch-Site", "same-site"},
		} {
			if status, text := post(t, p, revertPath+route, headers...); status != http.StatusForbidden {
				t.Errorf("%s with %q: %d %s", route, headers, status, text)
			}
		}
	}

	for _, c := range []struct{ route, body string }{
		{"preview", `{"prefix": "YQ==", "revision": "1", "to_snapshot": "backup.db"}`},
		{"preview", `{"prefix": "YQ==", "revision": "1", "backup_from": "backups"}`},
		{"preview", `{"prefix": "YQ==", "revision": "1", "preview_revision": "1"}`},
		{"preview", `{"prefix": "YQ==", "revision": "1"} {}`},
		{"preview", `{"prefix": "not base64", "revision": "1"}`},
		{"apply", `{"id": "a", "prefix": "YQ=="}`},
		{"undo", `{"id": "a", "revision": "1"}`},
		{"status", `{"user": "root"}`},
	} {
		if _, text := send(t, p, revertPath+c.route, c.body, sessionHeader, p.session); !strings.Contains(text, errInvalidRequest.Error()) {
			t.Errorf("%s with %s: %s", c.route, c.body, text)
		}
	}
	if reached.Load() > 0 {
		t.Errorf("%d requests have reached the member", reached.Load())
	}
}

func TestReverts_applyThePreviewOnce(t *testing.T) {
	f := startReverts(t)
	target := f.put("/app/a", "old")
	f.put("/app/a", "new")
	f.assertRefused("preview", map[string]string{"revision": "1"}, errInvalidRequest) // not all keys
	f.assertRefused("preview", revertTarget{Prefix: []byte("/app/")}, errInvalidRequest)

	id := f.preview("/app/", target)
	f.put("/app/later", "kept")
	if result := f.apply(id); result.Changed != 1 || result.Deleted != 0 {
		t.Errorf("result: %+v", result)
	}
	f.assertValue("/app/a", "old")
	f.assertValue("/app/later", "kept")

	f.put("/app/a", "newer")
	if result := f.apply(id); result.Changed != 1 || result.Failed != 0 {
		t.Errorf("a repeated request has changed the result: %+v", result)
	}
	f.call("discard", id, nil)
	f.assertRefused("apply", id, errNoPreview)
	f.assertValue("/app/a", "newer")
}

func TestReverts_boundThePreviews(t *testing.T) {
	f := startReverts(t)
	f.put("/app/a", "new")

	oldest := f.preview("/app/", 1)
	oldestPlan := f.proxy.reverts.previews[0]
	var newest revertID
	for range maxPreviews {
		newest = f.preview("/app/", 1)
	}

	f.assertRefused("apply", oldest, errNoPreview)
	if _, err := oldestPlan.Apply(t.Context(), func(int64) {}); !errors.Is(err, os.ErrClosed) {
		t.Errorf("the file of a replaced plan is not closed: %v", err)
	}
	if result := f.apply(newest); result.Deleted != 1 {
		t.Errorf("result: %+v", result)
	}
}

func TestReverts_boundTheRuns(t *testing.T) {
	r := newReverts(t.Context(), Options{})
	for i := range maxRuns {
		r.runs = append(r.runs, &revertRun{user: fmt.Sprint(i)})
	}
	for _, user := range []string{"0", "other"} {
		if err := r.makeRoomForRun(user); !errors.Is(err, errRunning) {
			t.Errorf("user %s, while all are running: %v", user, err)
		}
	}

	r.runs[3].status.Result = &revertResult{}
	if err := r.makeRoomForRun("other"); err != nil || len(r.runs) != maxRuns-1 || r.findRun("3") >= 0 {
		t.Errorf("after one has ended: %v, %d runs", err, len(r.runs))
	}
}

func TestReverts_writeNoKubernetesObject(t *testing.T) {
	const key = "/registry/configmaps/shop/web"
	f := startReverts(t)
	f.put("/registry/namespaces/shop", `{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"shop","uid":"u1"}}`)
	target := f.put(key, `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"web","namespace":"shop","uid":"u2"}}`)
	f.must(f.client.Delete(t.Context(), key))

	for _, prefix := range []string{"", "/registry/", key} {
		f.assertRefused("apply", f.preview(prefix, target), errKubernetes)
	}
	f.assertValue(key, "")
}

func TestReverts_belongToTheirUser(t *testing.T) {
	f := startReverts(t)
	f.put("/app/a", "new")
	f.put("/secret/a", "new")

	ctx := t.Context()
	f.must(f.client.UserAdd(ctx, "root", "pw"))
	f.must(f.client.UserGrantRole(ctx, "root", "root"))
	f.must(f.client.UserAdd(ctx, "reader", "pw"))
	f.must(f.client.RoleAdd(ctx, "reader"))
	f.must(f.client.RoleGrantPermission(ctx, "reader", "/app/", "/app0", clientv3.PermissionType(clientv3.PermRead)))
	f.must(f.client.UserGrantRole(ctx, "reader", "reader"))
	f.must(f.client.AuthEnable(ctx))
	login, err := f.client.Authenticate(ctx, "reader", "pw")
	f.check(err)

	rootsPreview := f.preview("/app/", 1)
	rootsRun := f.preview("/secret/", 1)
	f.apply(rootsRun)

	f.token = login.Token
	if status := f.status(); status != nil {
		t.Errorf("another user sees %+v", status)
	}
	f.assertRefused("apply", rootsPreview, errNoPreview)
	f.assertRefused("undo", rootsRun, errNoUndo)
	f.assertRefused("preview", revertTarget{Prefix: []byte("/secret/"), Revision: 1}, rpctypes.ErrPermissionDenied)
	f.call("discard", rootsRun, nil)
	if result := f.apply(f.preview("/app/", 1)); result.Error != rpctypes.ErrPermissionDenied.Error() {
		t.Errorf("a user who may only read: %+v", result)
	}

	f.token = "expired"
	f.assertRefused("status", struct{}{}, rpctypes.ErrInvalidAuthToken)

	f.token = ""
	if status := f.status(); status == nil || status.Preview.ID != rootsRun.ID {
		t.Errorf("the first user sees %+v", status)
	}
	f.assertValue("/app/a", "new")
}
