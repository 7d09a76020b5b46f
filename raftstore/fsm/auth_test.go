package fsm

import (
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// authFixture is a Machine that applies and publishes each command separately.
type authFixture struct {
	t    *testing.T
	m    *Machine
	r    *recorder
	next uint64
}

func newAuthFixture(t *testing.T) *authFixture {
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	b := &authFixture{t: t, m: m, r: &recorder{wants: map[uint64]bool{}, delivered: map[uint64][]Result{}}, next: 1}
	m.SetSink(b.r)
	m.Configure(1, 1, members(1))
	m.Publish()
	return b
}

// applyAs applies one request of a user and returns its result.
func (b *authFixture) applyAs(origin Origin, kind Kind, msg proto.Message) Result {
	b.t.Helper()
	b.next++
	data, err := AppendRequest(AppendHeader(nil, 2, b.next), kind, origin, msg)
	if err != nil {
		b.t.Fatal(err)
	}
	b.r.wants[b.next] = true
	b.m.Command(b.next, 2, 0, data)
	b.m.Publish()
	return b.r.delivered[b.next][0]
}

func (b *authFixture) origin(user string) Origin {
	return Origin{User: user, AuthRevision: b.m.View().Auth.User(user).Identity().Revision}
}

// mustApply applies a request of root, or of anybody while authentication is off.
func (b *authFixture) mustApply(kind Kind, msg proto.Message) {
	b.t.Helper()
	origin := Origin{}
	if b.m.View().Auth.Enabled() {
		origin = b.origin(auth.Root)
	}
	if r := b.applyAs(origin, kind, msg); r.Err != nil {
		b.t.Fatalf("%T: %v", msg, r.Err)
	}
}

// setUp makes root, and users alice and bob, who may read and write a/ and b/.
func (b *authFixture) setUp() {
	b.t.Helper()
	for _, user := range []string{auth.Root, "alice", "bob"} {
		b.mustApply(KindUserAdd, &pb.AuthUserAddRequest{Name: user, HashedPassword: base64.StdEncoding.EncodeToString([]byte("hash"))})
	}
	b.mustApply(KindUserGrantRole, &pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root})
	for user, prefix := range map[string]string{"alice": "a", "bob": "b"} {
		b.mustApply(KindRoleAdd, &pb.AuthRoleAddRequest{Name: prefix})
		b.mustApply(KindRoleGrantPermission, &pb.AuthRoleGrantPermissionRequest{Name: prefix, Perm: &authpb.Permission{
			PermType: authpb.Permission_READWRITE, Key: []byte(prefix + "/"), RangeEnd: []byte(prefix + "0")}})
		b.mustApply(KindUserGrantRole, &pb.AuthUserGrantRoleRequest{User: user, Role: prefix})
	}
	b.mustApply(KindAuthEnable, &pb.AuthEnableRequest{})
}

// A role can have the right operate from a followed cluster at any level. The previous release ignores it, and all
// members must apply the entry alike.
func TestAuthorize_operateDisarmsFromItsLevel(t *testing.T) {
	for level, want := range map[uint32]error{feature.AdminRights - 1: auth.ErrPermissionDenied, feature.AdminRights: nil} {
		b := newAuthFixture(t)
		b.setUp()
		b.m.level = level
		b.mustApply(KindRoleGrantRight, &conclavepb.GrantRightRequest{Role: "a", Right: auth.Operate})
		b.mustApply(KindAlarm, alarmRequest(raise, alarmNoSpace, 1))

		r := b.applyAs(b.origin("alice"), KindAlarm, alarmRequest(disarm, alarmNoSpace, 1))
		disarmed := len(b.m.View().Alarms.All()) == 0
		if !errors.Is(r.Err, want) || disarmed != (want == nil) {
			t.Errorf("level %d: error %v, want %v; disarmed: %t", level, r.Err, want, disarmed)
		}
		b.mustApply(KindAlarm, alarmRequest(disarm, alarmNoSpace, 1))
	}
}

// A refused request changes nothing, even if parts of it would be allowed.
func TestAuthorize_deniedChangesNothing(t *testing.T) {
	b := newAuthFixture(t)
	b.setUp()
	put := func(key string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte(key)}}}
	}

	b.mustApply(KindLeaseGrant, &pb.LeaseGrantRequest{ID: 7, TTL: 100})
	b.mustApply(KindPut, &pb.PutRequest{Key: []byte("b/1"), Lease: 7})
	alice := b.origin("alice")
	kvRevision := b.m.View().KV.Rev()
	authRevision := b.m.View().Auth.Revision()

	for kind, msg := range map[Kind]proto.Message{
		KindPut:                 &pb.PutRequest{Key: []byte("b/1")},
		KindDeleteRange:         &pb.DeleteRangeRequest{Key: []byte("a/"), RangeEnd: []byte("b0")},
		KindTxn:                 &pb.TxnRequest{Success: []*pb.RequestOp{put("a/1"), put("b/1")}},
		KindCompact:             &pb.CompactionRequest{Revision: 2},
		KindLeaseRevoke:         &pb.LeaseRevokeRequest{ID: 7},
		KindAlarm:               &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE},
		KindDowngrade:           &pb.DowngradeRequest{Action: pb.DowngradeRequest_ENABLE, Version: "3.6.0"},
		KindAuthDisable:         &pb.AuthDisableRequest{},
		KindUserAdd:             &pb.AuthUserAddRequest{Name: "eve"},
		KindUserChangePassword:  &pb.AuthUserChangePasswordRequest{Name: auth.Root},
		KindUserGrantRole:       &pb.AuthUserGrantRoleRequest{User: "alice", Role: auth.Root},
		KindRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{Name: "a", Perm: &authpb.Permission{Key: []byte("b/")}},
	} {
		if r := b.applyAs(alice, kind, msg); !errors.Is(r.Err, auth.ErrPermissionDenied) || r.Response != nil {
			t.Errorf("kind %d: %+v", kind, r)
		}
		if r := b.applyAs(Origin{}, kind, msg); !errors.Is(r.Err, auth.ErrUserEmpty) {
			t.Errorf("kind %d without a user: %+v", kind, r)
		}
	}

	v := b.m.View()
	if v.KV.Rev() != kvRevision || v.Auth.Revision() != authRevision || len(v.Alarms.All()) != 0 || v.Downgrade.Enabled || v.KV.CompactRev() > 0 {
		t.Errorf("something changed: %d, %d, %+v", v.KV.Rev(), v.Auth.Revision(), v)
	}

	if r := b.applyAs(alice, KindTxn, &pb.TxnRequest{Success: []*pb.RequestOp{put("a/1")}}); r.Err != nil {
		t.Error(r.Err)
	}
	if r := b.applyAs(ByMember, KindCompact, &pb.CompactionRequest{Revision: kvRevision}); r.Err != nil {
		t.Errorf("a member's own compaction: %v", r.Err)
	}
}

// A write is denied if its permission was revoked before it is applied, no matter when the client sent it.
// Changes to other users' permissions do not matter.
func TestAuthorize_atApply(t *testing.T) {
	b := newAuthFixture(t)
	b.setUp()
	alice := b.origin("alice")
	bob := b.origin("bob")

	b.mustApply(KindRoleRevokePermission, &pb.AuthRoleRevokePermissionRequest{Role: "a", Key: []byte("a/"), RangeEnd: []byte("a0")})
	if r := b.applyAs(alice, KindPut, &pb.PutRequest{Key: []byte("a/1")}); !errors.Is(r.Err, auth.ErrOldRevision) {
		t.Error(r.Err)
	}
	if r := b.applyAs(b.origin("alice"), KindPut, &pb.PutRequest{Key: []byte("a/1")}); !errors.Is(r.Err, auth.ErrPermissionDenied) {
		t.Error(r.Err)
	}
	if r := b.applyAs(bob, KindPut, &pb.PutRequest{Key: []byte("b/1")}); r.Err != nil {
		t.Error(r.Err)
	}

	b.mustApply(KindUserDelete, &pb.AuthUserDeleteRequest{Name: "bob"})
	if r := b.applyAs(bob, KindPut, &pb.PutRequest{Key: []byte("b/1")}); !errors.Is(r.Err, auth.ErrPermissionDenied) {
		t.Error(r.Err)
	}

	// Both are in one entry, and the revocation comes first.
	b.mustApply(KindUserAdd, &pb.AuthUserAddRequest{Name: "bob"})
	b.mustApply(KindUserGrantRole, &pb.AuthUserGrantRoleRequest{User: "bob", Role: "b"})
	data, err := AppendRequest(AppendHeader(nil, 2, 900), KindUserRevokeRole, b.origin(auth.Root), &pb.AuthUserRevokeRoleRequest{Name: "bob", Role: "b"})
	if err == nil {
		data, err = AppendRequest(data, KindPut, b.origin("bob"), &pb.PutRequest{Key: []byte("b/2")})
	}
	if err != nil {
		t.Fatal(err)
	}

	b.next++
	b.r.wants[900] = true
	b.m.Command(b.next, 2, 0, data)
	b.m.Publish()
	if got := b.r.delivered[900]; got[0].Err != nil || !errors.Is(got[1].Err, auth.ErrOldRevision) {
		t.Errorf("%+v", got)
	}
}

// A lagging member accepts a certificate, and the request takes effect after its user was deleted and added again.
func TestAuthorize_certificateOfAnEarlierUser(t *testing.T) {
	b := newAuthFixture(t)
	b.setUp()
	name := "bob"
	lagging := b.m.View().Auth
	id, put := lagging.Certify(name, func() string { return name }), &pb.PutRequest{Key: []byte("b/1")}

	check := func(when string, allowed bool) {
		t.Helper()
		current := b.m.View().Auth
		for operation, err := range map[string]error{
			"a request":                      auth.Authorize(current, id, pb.KV_Put_FullMethodName, put, b.m.View().KV),
			"a stream":                       auth.Reauthorize(current, id, pb.KV_Put_FullMethodName, put, b.m.View().KV),
			"an entry of the lagging member": b.applyAs(Origin{User: "bob", AuthRevision: lagging.Stamp(id)}, KindPut, put).Err,
			"an entry after catching up":     b.applyAs(Origin{User: "bob", AuthRevision: current.Stamp(id)}, KindPut, put).Err,
		} {
			if (err == nil) != allowed {
				t.Errorf("%s %s: %v", operation, when, err)
			}
		}
	}

	b.mustApply(KindUserGrantRole, &pb.AuthUserGrantRoleRequest{User: "bob", Role: "a"})
	check("after a change of roles", true)

	b.mustApply(KindUserDelete, &pb.AuthUserDeleteRequest{Name: "bob"})
	name = ""
	b.mustApply(KindUserAdd, &pb.AuthUserAddRequest{Name: "bob"})
	b.mustApply(KindUserGrantRole, &pb.AuthUserGrantRoleRequest{User: "bob", Role: "b"})
	check("after the user was added again", false)
}

// A member on which no client waits for the result denies a write too. Otherwise the members would diverge.
func TestAuthorize_withoutWaitingClient(t *testing.T) {
	b := newAuthFixture(t)
	b.setUp()
	for key, want := range map[string]int64{"a/1": 1, "b/1": 0} {
		b.next++
		data, err := AppendRequest(AppendHeader(nil, 2, b.next), KindPut, b.origin("alice"), &pb.PutRequest{Key: []byte(key)})
		if err != nil {
			t.Fatal(err)
		}
		before := b.m.View().KV.Rev()
		b.m.Command(b.next, 2, 0, data)
		b.m.Publish()
		if got := b.m.View().KV.Rev() - before; got != want {
			t.Errorf("alice's put of %s added %d revisions, want %d", key, got, want)
		}
	}
}

// authHistory is a random sequence of permission changes, logins and writes.
func authHistory(t *testing.T, rng *rand.Rand, n int) [][]byte {
	users := []string{auth.Root, "u1", "u2"}
	roles := []string{"r1", "r2", auth.Root}
	pick := func(choices []string) string { return choices[rng.IntN(len(choices))] }
	key := func() []byte { return []byte(fmt.Sprintf("k%d", rng.IntN(9))) }

	var out [][]byte
	for i := range n {
		data := AppendHeader(nil, 2, uint64(i))
		for range 1 + rng.IntN(4) {
			kinds := map[Kind]proto.Message{
				KindAuthEnable:           &pb.AuthEnableRequest{},
				KindAuthDisable:          &pb.AuthDisableRequest{},
				KindUserAdd:              &pb.AuthUserAddRequest{Name: pick(users)},
				KindUserDelete:           &pb.AuthUserDeleteRequest{Name: pick(users)},
				KindUserChangePassword:   &pb.AuthUserChangePasswordRequest{Name: pick(users)},
				KindUserGrantRole:        &pb.AuthUserGrantRoleRequest{User: pick(users), Role: pick(roles)},
				KindUserRevokeRole:       &pb.AuthUserRevokeRoleRequest{Name: pick(users), Role: pick(roles)},
				KindRoleAdd:              &pb.AuthRoleAddRequest{Name: pick(roles)},
				KindRoleDelete:           &pb.AuthRoleDeleteRequest{Role: pick(roles)},
				KindRoleGrantPermission:  &pb.AuthRoleGrantPermissionRequest{Name: pick(roles), Perm: &authpb.Permission{PermType: authpb.Permission_WRITE, Key: key()}},
				KindRoleRevokePermission: &pb.AuthRoleRevokePermissionRequest{Role: pick(roles), Key: key()},
				KindTokenIssue:           &conclavepb.TokenIssue{Hash: []byte{byte(i), byte(rng.IntN(2))}, User: pick(users), Credential: uint64(rng.IntN(20)), Deadline: int64(i * 9000), Now: int64(i * 5000)},
				KindTokenRenew:           &conclavepb.TokenRenew{Hashes: [][]byte{{byte(rng.IntN(n))}}, Deadline: int64(i * 15000), Now: int64(i * 5000)},
				KindPut:                  &pb.PutRequest{Key: key()},
			}

			kind := KindPut
			if rng.IntN(3) != 0 {
				sorted := slices.Sorted(maps.Keys(kinds))
				kind = sorted[rng.IntN(len(sorted))]
			}
			origin := Origin{User: pick(users), AuthRevision: uint64(rng.IntN(60))}
			if rng.IntN(3) == 0 {
				origin = ByMember
			}

			var err error
			if data, err = AppendRequest(data, kind, origin, kinds[kind]); err != nil {
				t.Fatal(err)
			}
		}
		out = append(out, data)
	}
	return out
}

// dumpAll returns all records of the state file as text, without the position.
func dumpAll(t *testing.T, m *Machine) string {
	t.Helper()
	if err := m.Commit(); err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	err := m.file.Load().view(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
			return b.ForEach(func(k, v []byte) error {
				fmt.Fprintf(&text, "%s %q %q\n", name, k, v)
				return nil
			})
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	return text.String()
}

// Permissions, tokens and decisions do not depend on how entries are grouped, or on where the process
// is killed in between.
func TestAuth_batchesAndCrashesDoNotMatter(t *testing.T) {
	t.Parallel()
	const n = 150
	enabled := 0
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 1))
		entries := authHistory(t, rng, n)

		run := func(publish, kill func() bool) string {
			path := filepath.Join(t.TempDir(), "db")
			m := openMachine(t, path)
			for i := 0; i <= n; i++ {
				if i == 0 {
					m.Configure(1, 1, members(1))
				} else {
					m.Command(uint64(i+1), 2, 0, entries[i-1])
				}
				if publish() || i == n {
					m.Publish()
				}
				// Simulate a crash, half of the time after a commit, and continue from the last entry that survived.
				if !m.applyHeld && kill() && i < n {
					if rng.IntN(2) == 0 {
						dumpAll(t, m)
					}
					m.file.Load().db.Load().Close() // what is not committed is gone
					m = openMachine(t, path)
					i = int(m.Applied()) - 1
				}
			}

			if m.View().Auth.Enabled() {
				enabled++
			}
			text := dumpAll(t, m)
			if err := m.Close(); err != nil {
				t.Fatal(err)
			}
			return text
		}

		always, never := func() bool { return true }, func() bool { return false }
		want := run(always, never)
		if got := run(func() bool { return rng.IntN(4) == 0 }, func() bool { return rng.IntN(9) == 0 }); got != want {
			t.Fatalf("seed %d:\n got %s\nwant %s", seed, got, want)
		}
	}

	if enabled == 0 {
		t.Error("ineffective test: authentication was never enabled at the end")
	}
}

// Authorizing an entry's request allocates nothing.
func TestAuthorize_allocatesNothing(t *testing.T) {
	b := newAuthFixture(t)
	b.setUp()
	origin := b.origin("alice")
	req := &request{kind: KindPut, user: []byte(origin.User), authRevision: origin.AuthRevision}
	put := &pb.PutRequest{Key: []byte("a/1")}
	if err := b.m.authorize(req, put); err != nil {
		t.Fatal(err)
	}
	if n := testing.AllocsPerRun(100, func() { _ = b.m.authorize(req, put) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
