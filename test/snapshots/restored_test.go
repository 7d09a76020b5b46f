package snapshots

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// minors lists the etcd versions that have a snapshot in testdata.
var minors = []string{"3.4", "3.5", "3.6", "3.7"}

// A member restored from an etcd snapshot returns the same keys, history, hashes and leases as that etcd
// did, also after a restart. It then accepts new writes.
func TestRestore_ofRealEtcd(t *testing.T) {
	for _, minor := range minors {
		t.Run(minor, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				r, file := load(t, minor)
				c := testcluster.New(t, 1, testcluster.Options{})
				m := c.Members[0]

				restored, err := datadir.Restore(datadir.RestoreConfig{
					Snapshot: file, DataDir: m.Dir, Name: m.Name,
					InitialCluster: m.Config().InitialCluster, Token: m.Config().InitialClusterToken, PeerURLs: m.PeerURL,
				})
				if err != nil {
					t.Fatal(err)
				}
				if want := len(r.state(r.Revision)); restored.Revision != r.Revision || restored.Keys != want || restored.Auth {
					t.Errorf("restored %+v, want revision %d and %d keys", restored, r.Revision, want)
				}
				compareUsers(t, r, file, m)

				for range 2 {
					m.Launch()
					m.AwaitReady()
					newVerifier(t, m, r).compareAll()
					m.Stop()
				}

				m.Launch()
				m.AwaitReady()
				newVerifier(t, m, r).checkNewWrites()
			})
		})
	}
}

// state replays the history: the keys, in order, as they are at a revision.
func (r recording) state(revision int64) []keyValue {
	keys := map[text]keyValue{}
	for _, kv := range r.AtStart {
		keys[kv.Key] = kv
	}

	for _, e := range r.Events {
		switch {
		case e.Mod > revision:
		case e.Deleted:
			delete(keys, e.Key)
		default:
			keys[e.Key] = e.keyValue
		}
	}

	var out []keyValue
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		out = append(out, keys[key])
	}
	return out
}

// verifier compares a restored member with a recording.
type verifier struct {
	t      *testing.T
	ctx    context.Context
	r      recording
	client *clientv3.Client
}

func newVerifier(t *testing.T, m *testcluster.Member, r recording) verifier {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	client, err := testcluster.NewClient(t, clientv3.Config{Endpoints: []string{m.ClientURL}, Context: ctx})
	if err != nil {
		t.Fatal(err)
	}
	return verifier{t, ctx, r, client}
}

func (v verifier) compareAll() {
	v.t.Helper()
	v.checkHashes()
	v.checkKeys()
	v.checkEvents()
	v.checkLeases()

	alarms, err := v.client.AlarmList(v.ctx)
	if err != nil || len(alarms.Alarms) != 0 {
		v.t.Errorf("alarms %v, %v", alarms, err)
	}
	members, err := v.client.MemberList(v.ctx)
	if err != nil || len(members.Members) != 1 {
		v.t.Errorf("members %v, %v", members, err)
	}
}

func (v verifier) checkHashes() {
	v.t.Helper()
	if len(v.r.Hashes) < 2 || v.r.Hashes[0].Revision != v.r.Revision {
		v.t.Fatalf("hashes %+v of revision %d", v.r.Hashes, v.r.Revision)
	}
	for _, want := range v.r.Hashes {
		got, err := v.client.HashKV(v.ctx, v.client.Endpoints()[0], want.Revision)
		if err != nil {
			v.t.Fatal(err)
		}
		if got := (hash{got.HashRevision, got.Hash, got.CompactRevision}); got != want {
			v.t.Errorf("hash %+v, etcd's %+v", got, want)
		}
	}
}

// checkKeys compares every readable revision, and checks that reading a compacted one fails.
func (v verifier) checkKeys() {
	v.t.Helper()
	for revision := v.r.Compacted; revision <= v.r.Revision; revision++ {
		got, err := v.client.Get(v.ctx, "", clientv3.WithPrefix(), clientv3.WithRev(revision))
		if err != nil {
			v.t.Fatalf("at revision %d: %v", revision, err)
		}
		if got, want := newKeyValues(got.Kvs), v.r.state(revision); !slices.Equal(got, want) {
			v.t.Errorf("at revision %d: keys %+v\nwant %+v", revision, got, want)
		}
	}

	if _, err := v.client.Get(v.ctx, "a/0", clientv3.WithRev(v.r.Compacted-1)); !errors.Is(err, rpctypes.ErrCompacted) {
		v.t.Errorf("before the compaction: %v", err)
	}
	if _, err := v.client.Get(v.ctx, "a/0", clientv3.WithRev(v.r.Revision+1)); !errors.Is(err, rpctypes.ErrFutureRev) {
		v.t.Errorf("after the newest revision: %v", err)
	}
}

// checkEvents compares the history that a watch replays.
func (v verifier) checkEvents() {
	v.t.Helper()
	var got []event
	watch := v.client.Watch(v.ctx, "", clientv3.WithPrefix(), clientv3.WithRev(v.r.Compacted+1))
	for len(got) < len(v.r.Events) {
		resp := <-watch
		if err := resp.Err(); err != nil || len(resp.Events) == 0 {
			v.t.Fatalf("watch after %d events: %v, %v", len(got), resp, err)
		}
		got = append(got, newEvents(resp.Events)...)
	}
	if !slices.Equal(got, v.r.Events) {
		v.t.Errorf("events %+v\nwant %+v", got, v.r.Events)
	}
}

// checkLeases checks that the leases exist with their keys and granted TTLs. A remaining TTL is reduced only
// by the member's uptime; a new leader adds up to two seconds.
func (v verifier) checkLeases() {
	v.t.Helper()
	list, err := v.client.Leases(v.ctx)
	if err != nil {
		v.t.Fatal(err)
	}

	var got []lease
	for _, l := range list.Leases {
		ttl, err := v.client.TimeToLive(v.ctx, l.ID, clientv3.WithAttachedKeys())
		if err != nil {
			v.t.Fatal(err)
		}
		if ttl.TTL > ttl.GrantedTTL+2 || ttl.TTL < ttl.GrantedTTL-50 {
			v.t.Errorf("lease %x has %d of %d seconds", ttl.ID, ttl.TTL, ttl.GrantedTTL)
		}
		got = append(got, newLease(ttl))
	}

	sortLeases(got)
	if !reflect.DeepEqual(got, v.r.Leases) {
		v.t.Errorf("leases %+v\nwant %+v", got, v.r.Leases)
	}
}

// checkNewWrites checks that a new write gets the next revision, and that revoking a lease deletes its keys.
func (v verifier) checkNewWrites() {
	v.t.Helper()
	put, err := v.client.Put(v.ctx, "a/0", "later")
	if err != nil || put.Header.Revision != v.r.Revision+1 {
		v.t.Errorf("a put is at revision %d, %v", put.Header.Revision, err)
	}

	multiKeyLease := v.r.Leases[slices.IndexFunc(v.r.Leases, func(l lease) bool { return len(l.Keys) > 1 })]
	if _, err := v.client.Revoke(v.ctx, clientv3.LeaseID(multiKeyLease.ID)); err != nil {
		v.t.Fatal(err)
	}
	for _, key := range multiKeyLease.Keys {
		if got, err := v.client.Get(v.ctx, string(key)); err != nil || len(got.Kvs) != 0 {
			v.t.Errorf("key %q after its lease was revoked: %v, %v", key, got, err)
		}
	}
}

// compareUsers compares users, roles and the like, record by record, between the
// snapshot and the state file restored from it.
func compareUsers(t *testing.T, r recording, file string, m *testcluster.Member) {
	t.Helper()
	original := records(t, file)
	restored := records(t, filepath.Join(m.Dir, "member", "snap", "db"))
	if !maps.Equal(original, restored) {
		t.Errorf("users and roles\n%q, in the snapshot\n%q", restored, original)
	}
	for _, user := range r.Users {
		if restored["authUsers/"+user] == "" {
			t.Errorf("no user %s", user)
		}
	}
	for _, role := range r.Roles {
		if restored["authRoles/"+role] == "" {
			t.Errorf("no role %s", role)
		}
	}
}

// records reads the buckets of users and roles of a file.
func records(t *testing.T, file string) map[string]string {
	t.Helper()
	db, err := bbolt.Open(file, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()

	found := map[string]string{}
	err = db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
			if !bytes.HasPrefix(name, []byte("auth")) {
				return nil
			}
			return b.ForEach(func(k, v []byte) error {
				found[fmt.Sprintf("%s/%s", name, k)] = string(v)
				return nil
			})
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}
