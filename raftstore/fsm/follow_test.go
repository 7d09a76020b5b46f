package fsm

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
	"github.com/conclave-kv/conclave/pki/ledger"
)

// A follower is a Machine that follows another cluster.
type follower struct {
	*Machine
	t     *testing.T
	index uint64
}

const sourceClusterID = 77

func newFollower(t *testing.T, path string) *follower {
	f := &follower{Machine: openMachine(t, path), t: t}
	if f.index = f.Applied(); f.index == 0 {
		f.index = 1
		f.Configure(1, 1, members(1))
		f.Publish()
	}
	return f
}

// ask applies a request as an entry of its own, and returns its error.
func (f *follower) ask(kind Kind, msg proto.Message) error {
	f.t.Helper()
	f.beginApply()
	f.index++
	f.at.index = f.index
	body, err := AppendRequest(nil, kind, ByMember, msg)
	if err != nil {
		f.t.Fatal(err)
	}
	e := entry{rest: body}
	defer f.Publish()
	return f.apply(f.index, &f.nextTasks(f.index, &e)[0], true).Err
}

func (f *follower) step(s *conclavepb.FollowStep) error {
	f.t.Helper()
	if s.Source == 0 {
		s.Source = sourceClusterID
	}
	return f.ask(KindFollow, s)
}

// mustStep applies steps that have to succeed.
func (f *follower) mustStep(steps ...*conclavepb.FollowStep) {
	f.t.Helper()
	for _, s := range steps {
		if err := f.step(s); err != nil {
			f.t.Fatalf("%v: %v", s, err)
		}
	}
}

var (
	beginStep  = &conclavepb.FollowStep{Step: &conclavepb.FollowStep_Begin{Begin: &conclavepb.FollowBegin{Name: "https://old:2379"}}}
	switchOver = &conclavepb.FollowStep{Step: &conclavepb.FollowStep_Switch{Switch: &conclavepb.FollowSwitch{}}}
)

func copyStep(n uint64) *conclavepb.FollowStep {
	return &conclavepb.FollowStep{Step: &conclavepb.FollowStep_Copy{Copy: &conclavepb.FollowCopy{Number: n}}}
}

func copiedStep(n uint64, compact int64) *conclavepb.FollowStep {
	return &conclavepb.FollowStep{Step: &conclavepb.FollowStep_Copied{Copied: &conclavepb.FollowCopied{Copy: n, Compact: compact}}}
}

func feedStep(f *conclavepb.FollowFeed) *conclavepb.FollowStep {
	return &conclavepb.FollowStep{Step: &conclavepb.FollowStep_Feed{Feed: f}}
}

func endStep(rev int64) *conclavepb.FollowStep {
	return &conclavepb.FollowStep{Step: &conclavepb.FollowStep_End{End: &conclavepb.FollowEnd{Revision: rev}}}
}

// keyBucket reads what another machine has in its file.
func keyBucket(t *testing.T, m *Machine) (records []*conclavepb.FollowRecord) {
	t.Helper()
	if err := m.Commit(); err != nil {
		t.Fatal(err)
	}
	err := m.file.Load().view(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte("key")).ForEach(func(k, v []byte) error {
			// A revision key has 8 bytes of main revision, '_', 8 bytes of sub revision, and one more byte for a tombstone.
			r := &conclavepb.FollowRecord{Main: int64(decodeUint64(k[:8])), Sub: uint32(decodeUint64(k[9:17])), Deleted: len(k) > 17, Value: append([]byte(nil), v...)}
			records = append(records, r)
			return nil
		})
	})
	if err != nil {
		t.Fatal(err)
	}
	return records
}

func put(key, value string) *pb.PutRequest {
	return &pb.PutRequest{Key: []byte(key), Value: []byte(value)}
}

// A following cluster refuses writes of clients. It has its source's history with the same hash,
// also after a restart and on a member that receives the state. After the end of following it
// accepts writes.
func TestFollow_copiesThenTakesOver(t *testing.T) {
	source := newFollower(t, filepath.Join(t.TempDir(), "db"))
	for i := range 40 {
		if err := source.ask(KindPut, put(fmt.Sprint("k", i%7), fmt.Sprint(i))); err != nil {
			t.Fatal(err)
		}
	}
	defer source.Close()

	path := filepath.Join(t.TempDir(), "db")
	f := newFollower(t, path)
	// Steps are repeated on purpose, here and below: a retry must be harmless.
	f.mustStep(beginStep, beginStep, copyStep(5))
	records := keyBucket(t, source.Machine)
	for i, r := range records {
		f.mustStep(feedStep(&conclavepb.FollowFeed{Copy: 5, Records: []*conclavepb.FollowRecord{r}}), feedStep(&conclavepb.FollowFeed{Copy: 5, Records: records[:i+1]}))
		if i == 20 {
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
			if f = newFollower(t, path); !f.View().Following.Copying() {
				t.Fatal("a restart has ended the copy")
			}
		}
	}

	if err := f.ask(KindPut, put("k1", "mine")); !errors.Is(err, ErrFollowing) {
		t.Errorf("a client's write: %v", err)
	}

	f.mustStep(copiedStep(5, -1), copiedStep(5, -1), feedStep(&conclavepb.FollowFeed{After: f.View().KV.Rev(), Newest: 99}))
	if err := f.step(endStep(f.View().KV.Rev())); !errors.Is(err, ErrFollowStep) {
		t.Errorf("an end without a switch: %v", err)
	}

	f.mustStep(switchOver)
	if err := f.step(endStep(12)); !errors.Is(err, ErrFollowStep) {
		t.Errorf("an end at another revision: %v", err)
	}
	f.mustStep(endStep(f.View().KV.Rev()), endStep(f.View().KV.Rev()))

	want, _ := source.HashKV(0)
	// Check before and after a restart.
	for range 2 {
		if got, err := f.HashKV(0); got != want || err != nil {
			t.Errorf("the hash is %+v (%v), want %+v", got, err, want)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		f = newFollower(t, path)
	}
	defer f.Close()

	if err := f.ask(KindPut, put("k1", "mine")); err != nil {
		t.Errorf("a write after the end: %v", err)
	}
	if err := f.step(beginStep); !errors.Is(err, ErrFollowEnded) {
		t.Errorf("another beginning: %v", err)
	}
}

// Late steps, and steps from another process or another source, change nothing.
func TestFollow_rejectsOutOfOrderSteps(t *testing.T) {
	f := newFollower(t, filepath.Join(t.TempDir(), "db"))
	defer f.Close()
	if err := f.step(copyStep(1)); !errors.Is(err, ErrFollowStep) {
		t.Errorf("a copy without a beginning: %v", err)
	}

	f.mustStep(beginStep, copyStep(2), copyStep(4))
	rev := f.View().KV.Rev()
	otherSource := proto.Clone(beginStep).(*conclavepb.FollowStep)
	otherSource.Source = 78

	for name, c := range map[string]struct {
		step *conclavepb.FollowStep
		want error
	}{
		"another source":        {otherSource, ErrFollowsOther},
		"a copy that was taken": {copyStep(2), ErrFollowStep},
		"its records":           {feedStep(&conclavepb.FollowFeed{Copy: 2}), ErrFollowStep},
		"its end":               {copiedStep(2, 0), ErrFollowStep},
		"events while copying":  {feedStep(&conclavepb.FollowFeed{After: rev}), ErrFollowStep},
		"a switch":              {switchOver, ErrFollowStep},
	} {
		if err := f.step(c.step); !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}

	f.mustStep(copiedStep(4, 0))
	if err := f.step(copyStep(4)); !errors.Is(err, ErrFollowStep) {
		t.Errorf("a copy that has ended began again: %v", err)
	}
	if err := f.step(feedStep(&conclavepb.FollowFeed{After: rev + 1})); !errors.Is(err, ErrFollowStep) {
		t.Errorf("events with a gap before them: %v", err)
	}
}

func TestFollow_needsAnEmptyCluster(t *testing.T) {
	for kind, msg := range map[Kind]proto.Message{
		KindPut: put("a", "b"), KindLeaseGrant: &pb.LeaseGrantRequest{ID: 5, TTL: 5}, KindRoleAdd: &pb.AuthRoleAddRequest{Name: "r"},
	} {
		f := newFollower(t, filepath.Join(t.TempDir(), "db"))
		if err := f.ask(kind, msg); err != nil {
			t.Fatal(err)
		}
		if err := f.step(beginStep); !errors.Is(err, ErrNotEmpty) {
			t.Errorf("with %v: %v", msg, err)
		}
		f.Close()
	}
}

// Users come with their passwords, and those that did not change keep their tokens.
func TestFollow_users(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	f := newFollower(t, path)
	users := func(rev uint64, password string, roles ...string) *conclavepb.FollowStep {
		encode := func(m proto.Message) []byte {
			b, err := proto.Marshal(m)
			if err != nil {
				t.Fatal(err)
			}
			return b
		}
		return &conclavepb.FollowStep{Step: &conclavepb.FollowStep_Users{Users: &conclavepb.FollowUsers{
			Revision: rev, Enabled: true,
			Users: [][]byte{encode(&authpb.User{Name: []byte("root"), Password: []byte("r"), Roles: []string{"root"}}), encode(&authpb.User{Name: []byte("amy"), Password: []byte(password), Roles: roles})},
			Roles: [][]byte{encode(&authpb.Role{Name: []byte("root")})},
		}}}
	}

	f.mustStep(beginStep, users(9, "one"), users(9, "one"), users(11, "one", "root"))
	v := f.View().Auth
	if amy := v.User("amy"); !v.Enabled() || v.Revision() != 11 || amy.Credential() != 9 || amy.Identity().Revision != 11 || v.User("root").Identity().Revision != 9 {
		t.Errorf("amy has credential %d and rights of %d, root rights of %d", amy.Credential(), amy.Identity().Revision, v.User("root").Identity().Revision)
	}

	f.mustStep(users(12, "two"))
	for range 2 {
		if amy := f.View().Auth.User("amy"); amy.Credential() != 12 || string(amy.PasswordHash()) != "two" || len(amy.Roles()) != 0 {
			t.Errorf("amy has password %q of %d and roles %v", amy.PasswordHash(), amy.Credential(), amy.Roles())
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		f = newFollower(t, path)
	}
	f.Close()
}

// usersStep returns the step that copies a source with these users.
func usersStep(names ...string) *conclavepb.FollowStep {
	r := new(conclavepb.FollowUsers)
	for _, name := range names {
		user, _ := proto.Marshal(&authpb.User{Name: []byte(name)})
		r.Users = append(r.Users, user)
	}
	return &conclavepb.FollowStep{Step: &conclavepb.FollowStep_Users{Users: r}}
}

// newFollowerWithCA is newFollower for a cluster with the built-in CA, at a feature level.
func newFollowerWithCA(t *testing.T, path string, level uint32) *follower {
	t.Helper()
	b := []byte("x")
	cas := &conclavepb.LedgerCommand{Kind: &conclavepb.LedgerCommand_CreateGeneration{CreateGeneration: &conclavepb.CreateGeneration{
		Generation: &conclavepb.Generation{Number: 1, TrustDomain: "td", PeerCa: b, PeerCaCross: b, ClientCa: b, SealedPeerKey: b, SealedClientKey: b, Created: 1},
	}}}

	f := newFollower(t, path)
	if err := errors.Join(f.ask(KindAttributes, attributes(1, level)), f.ask(KindFeatureLevel, &conclavepb.FeatureLevel{Level: level}), f.ask(KindLedger, cas)); err != nil {
		t.Fatal(err)
	}
	return f
}

// The certificates of a user whom the source has deleted must not identify a later user of that name.
func TestFollow_deletedUser(t *testing.T) {
	b := []byte("x")
	for level, want := range map[uint32]ledger.Status{6: ledger.Valid, 7: ledger.UserDeleted} {
		f := newFollowerWithCA(t, filepath.Join(t.TempDir(), "db"), level)
		f.mustStep(beginStep, usersStep("amy", "bob"), usersStep("bob"), usersStep("amy", "bob"))
		if v := f.View().Ledger; v.Status(b, "amy") != want || v.Status(b, "bob") != ledger.Valid {
			t.Errorf("level %d: amy's certificate has status %v, bob's %v", level, v.Status(b, "amy"), v.Status(b, "bob"))
		}
		f.Close()
	}
}

// drainEvents returns what a stream of watches has to deliver now: "+revision" or "-revision" for
// each event, and the reason if a watch was canceled.
func drainEvents(t *testing.T, m *Machine, s *kv.Stream) (got []string) {
	t.Helper()
	m.Hub().Route()
	for {
		u, ok, err := s.Next()
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			return got
		}

		for _, e := range u.Events {
			sign := "+"
			if e.Deleted() {
				sign = "-"
			}
			got = append(got, fmt.Sprint(sign, e.Rev()))
		}
		if u.Kind == kv.Canceled {
			got = append(got, fmt.Sprint("compacted ", u.Compacted))
		}
	}
}

func recordAt(t *testing.T, key string, main int64, sub uint32, deleted bool) *conclavepb.FollowRecord {
	t.Helper()
	r := &mvccpb.KeyValue{Key: []byte(key)}
	if !deleted {
		r.CreateRevision = main
		r.ModRevision = main
		r.Version = 1
	}
	value, err := proto.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	return &conclavepb.FollowRecord{Main: main, Sub: sub, Deleted: deleted, Value: value}
}

// Watches get whole revisions, even if a revision comes in parts. They get no events for keys
// that a copy deletes because they were compacted.
func TestFollow_watches(t *testing.T) {
	f := newFollower(t, filepath.Join(t.TempDir(), "db"))
	defer f.Close()
	records := func(copy uint64, after int64, list ...*conclavepb.FollowRecord) *conclavepb.FollowStep {
		return feedStep(&conclavepb.FollowFeed{Copy: copy, After: after, Records: list})
	}

	f.mustStep(beginStep, copyStep(1), copiedStep(1, -1))
	s := f.Hub().NewStream()
	defer s.Close()
	if _, err := s.Create(0, kv.Watch{Key: []byte{0}, End: []byte{0}}); err != nil {
		t.Fatal(err)
	}

	wantUpdates := func(description string, want ...string) {
		t.Helper()
		if got := drainEvents(t, f.Machine, s); !slices.Equal(got, want) {
			t.Errorf("%s: the watch saw %q, want %q", description, got, want)
		}
	}

	f.mustStep(records(0, 1, recordAt(t, "a", 2, 0, false), recordAt(t, "b", 3, 0, false), recordAt(t, "a", 3, 1, true)))
	wantUpdates("events", "+2", "+3", "-3")

	f.mustStep(copyStep(2), records(2, 0, recordAt(t, "c", 4, 0, false)))
	wantUpdates("a part of a revision")
	f.mustStep(records(2, 0, recordAt(t, "d", 4, 1, false)), copiedStep(2, -1))
	wantUpdates("the whole revision", "+4", "+4")

	f.mustStep(copyStep(3), records(3, 0, recordAt(t, "b", 5, 1<<29, true), recordAt(t, "e", 9, 0, false)))
	wantUpdates("a copy over a gap")
	f.mustStep(copiedStep(3, 8))
	wantUpdates("what was compacted", "compacted 8")
	if v := f.View().KV; v.Rev() != 9 || v.Len() != 3 {
		t.Errorf("%d keys at revision %d", v.Len(), v.Rev())
	}
}

// A snapshot with an incomplete copy of another cluster cannot be restored.
func TestFollow_halfACopyIsNotRestored(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	f := newFollower(t, path)
	f.mustStep(beginStep, copyStep(1), feedStep(&conclavepb.FollowFeed{Copy: 1, Records: []*conclavepb.FollowRecord{recordAt(t, "a", 2, 0, false)}}))
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := Import(path, ImportOptions{Members: members(1)}); !errors.Is(err, ErrNotSnapshot) || !strings.Contains(err.Error(), "initial copy of https://old:2379") {
		t.Errorf("half a copy: %v", err)
	}

	f = newFollower(t, path)
	f.mustStep(copiedStep(1, -1))
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := Import(path, ImportOptions{Members: members(1)}); err != nil {
		t.Error(err)
	}

	f = newFollower(t, path)
	defer f.Close()
	if f.View().Following != nil {
		t.Error("the restored cluster still replicates its source")
	}
}
