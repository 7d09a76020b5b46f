package revert

import (
	"encoding/json"
	"os"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// becomeReader continues as a user who may read only some prefixes.
func (f *fixture) becomeReader(prefixes ...string) {
	ctx := f.t.Context()
	must := func(_ any, err error) { f.check(err) }

	for _, name := range []string{"root", "dev"} {
		must(f.Client.RoleAdd(ctx, name))
		must(f.Client.UserAdd(ctx, name, "password"))
		must(f.Client.UserGrantRole(ctx, name, name))
	}
	for _, prefix := range append(prefixes, "any") { // for fixture.revision
		keys := Prefix(prefix)
		must(f.Client.RoleGrantPermission(ctx, "dev", keys.Key, keys.End, clientv3.PermissionType(clientv3.PermRead)))
	}
	must(f.Client.AuthEnable(ctx))

	login := &clientv3.AuthConfig{Username: "dev", Password: "password"}
	opts := client.Options{Endpoints: f.Client.Endpoints(), Dialer: testcluster.Dialer(f.t), Auth: login}
	dev, err := opts.Connect()
	f.check(err)
	f.t.Cleanup(func() { dev.Close() })
	f.Cluster = &Cluster{Client: dev, Timeout: f.Timeout}
}

// The console's tests run the same cases.
func TestKeyspaces_find(t *testing.T) {
	var cases []struct {
		Name, Key, Value string
		Present          []string
		Readable         string // empty for all keys
		Object           bool
	}
	table, err := os.ReadFile("testdata/kubernetes_keys.json")
	if err == nil {
		err = json.Unmarshal(table, &cases)
	}
	if err != nil {
		t.Fatal(err)
	}

	for _, tc := range cases {
		testcluster.Run(t, func(t *testing.T) {
			f := start(t, nil)
			for _, key := range tc.Present {
				f.set(key + "=any")
			}
			if tc.Readable != "" {
				f.becomeReader(tc.Readable)
			}

			prefix, _, err := newKeyspaces(f.Cluster, 0).find(t.Context(), tc.Key, []byte(tc.Value))
			if err != nil || (prefix != "") != tc.Object {
				t.Errorf("%s: found the prefix %q (error: %v), want an object: %t", tc.Name, prefix, err, tc.Object)
			}
		})
	}
}
