package fsm

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// resultSink applies requests as one entry and returns their results.
type resultSink struct {
	noSink
	got []Result
}

func (a *resultSink) Wants(uint64) bool                { return true }
func (a *resultSink) Deliver(_, _ uint64, rs []Result) { a.got = append(a.got[:0], rs...) }
func (a *resultSink) apply(t *testing.T, m *Machine, parts ...any) []Result {
	t.Helper()
	m.SetSink(a)
	m.Command(m.Applied()+1, 2, 0, entryOf(t, 2, 9, parts...))
	m.Publish()
	return slices.Clone(a.got)
}

func alarmRequest(action pb.AlarmRequest_AlarmAction, alarm pb.AlarmType, member uint64) *pb.AlarmRequest {
	return &pb.AlarmRequest{Action: action, Alarm: alarm, MemberID: member}
}

const (
	raise        = pb.AlarmRequest_ACTIVATE
	disarm       = pb.AlarmRequest_DEACTIVATE
	alarmNoSpace = pb.AlarmType_NOSPACE
	alarmCorrupt = pb.AlarmType_CORRUPT
)

// Requests about alarms are answered as in etcd, and a member clears only own alarms.
func TestAlarms_activateAndDisarm(t *testing.T) {
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	defer m.Close()
	m.Configure(1, 1, members(1))

	var a resultSink
	for i, c := range []struct {
		kind     Kind
		r        *pb.AlarmRequest
		answered bool
		want     []Alarm
	}{
		{KindAlarm, alarmRequest(raise, pb.AlarmType_NONE, 1), false, nil},
		{KindAlarm, alarmRequest(disarm, alarmNoSpace, 1), false, nil},
		{KindOwnAlarm, alarmRequest(raise, alarmNoSpace, 2), true, []Alarm{{2, alarmNoSpace, true}}},
		{KindAlarm, alarmRequest(raise, alarmNoSpace, 0), true, []Alarm{{0, alarmNoSpace, false}, {2, alarmNoSpace, true}}},
		{KindOwnAlarm, alarmRequest(raise, alarmNoSpace, 0), true, []Alarm{{0, alarmNoSpace, false}, {2, alarmNoSpace, true}}},
		{KindOwnAlarm, alarmRequest(disarm, alarmNoSpace, 0), false, []Alarm{{0, alarmNoSpace, false}, {2, alarmNoSpace, true}}},
		{KindAlarm, alarmRequest(raise, alarmNoSpace, 2), true, []Alarm{{0, alarmNoSpace, false}, {2, alarmNoSpace, false}}},
		{KindOwnAlarm, alarmRequest(disarm, alarmNoSpace, 2), false, []Alarm{{0, alarmNoSpace, false}, {2, alarmNoSpace, false}}},
		{KindAlarm, alarmRequest(disarm, alarmNoSpace, 2), true, []Alarm{{0, alarmNoSpace, false}}},
		{KindOwnAlarm, alarmRequest(raise, alarmCorrupt, 3), true, []Alarm{{0, alarmNoSpace, false}, {3, alarmCorrupt, true}}},
		{KindAlarm, alarmRequest(disarm, alarmNoSpace, 0), true, []Alarm{{3, alarmCorrupt, true}}},
		{KindOwnAlarm, alarmRequest(disarm, alarmCorrupt, 3), true, nil},
	} {
		got := a.apply(t, m, c.kind, c.r)
		resp := got[0].Response.(*pb.AlarmResponse)
		want := []*pb.AlarmMember(nil)
		if c.answered {
			want = []*pb.AlarmMember{{MemberID: c.r.MemberID, Alarm: c.r.Alarm}}
		}
		if !slices.EqualFunc(resp.Alarms, want, func(x, y *pb.AlarmMember) bool { return proto.Equal(x, y) }) {
			t.Errorf("%d: answered %v", i, resp)
		}

		if list := m.View().Alarms.All(); !slices.Equal(list, c.want) {
			t.Errorf("%d: %v, want %v", i, list, c.want)
		}
	}
}

// A request that an alarm forbids is refused when it is applied, even if the alarm was raised in
// the same entry.
func TestAlarms_rejectRequests(t *testing.T) {
	m := openMachine(t, filepath.Join(t.TempDir(), "db"))
	defer m.Close()
	m.Configure(1, 1, members(1))

	var a resultSink
	put := &pb.PutRequest{Key: []byte("k")}
	puts := &pb.TxnRequest{Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: &pb.TxnRequest{
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}}}}}}
	deletes := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("k")}}}}}

	for _, c := range []struct {
		name  string
		alarm pb.AlarmType
		want  [5]error // put, txn that may put, txn that deletes, delete, compaction
	}{
		{"none", pb.AlarmType_NONE, [5]error{}},
		{"no space", alarmNoSpace, [5]error{ErrNoSpace, ErrNoSpace}},
		{"corrupt", alarmCorrupt, [5]error{ErrCorruptCluster, ErrCorruptCluster, ErrCorruptCluster, ErrCorruptCluster, ErrCorruptCluster}},
	} {
		rev := m.View().KV.Rev()
		got := a.apply(t, m, KindPut, put, KindAlarm, alarmRequest(raise, c.alarm, 1),
			KindPut, put, KindTxn, puts, KindTxn, deletes, KindDeleteRange, &pb.DeleteRangeRequest{Key: []byte("k")},
			KindCompact, &pb.CompactionRequest{Revision: rev + 1},
			KindAlarm, alarmRequest(disarm, c.alarm, 1), KindPut, put)

		for i, r := range got {
			want := error(nil)
			// Requests 2 to 6 are those between raising and disarming the alarm.
			if i >= 2 && i < 7 {
				want = c.want[i-2]
			}
			if !errors.Is(r.Err, want) {
				t.Errorf("%s: request %d: %v, want %v", c.name, i, r.Err, want)
			}
		}
	}
}

// The state file has the alarms in etcd's form, and a restart loads them.
func TestAlarms_onDisk(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	m := openMachine(t, path)
	m.Configure(1, 1, members(1))
	var a resultSink
	a.apply(t, m, KindOwnAlarm, alarmRequest(raise, alarmNoSpace, 7), KindAlarm, alarmRequest(raise, alarmCorrupt, 300), KindAlarm, alarmRequest(raise, alarmNoSpace, 1))
	if err := m.Commit(); err != nil {
		t.Fatal(err)
	}

	a.apply(t, m, KindAlarm, alarmRequest(disarm, alarmNoSpace, 1))
	want := []Alarm{{7, alarmNoSpace, true}, {300, alarmCorrupt, false}}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}

	m = openMachine(t, path)
	if got := m.View().Alarms.All(); !slices.Equal(got, want) {
		t.Errorf("%v after opening, want %v", got, want)
	}
	if got := a.apply(t, m, KindPut, &pb.PutRequest{Key: []byte("k")})[0].Err; !errors.Is(got, ErrCorruptCluster) {
		t.Errorf("put after opening: %v", got)
	}

	var keys []*pb.AlarmMember
	err := m.file.Load().db.Load().View(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte("alarm")).ForEach(func(k, _ []byte) error {
			var e pb.AlarmMember
			keys = append(keys, &e)
			return proto.Unmarshal(k, &e)
		})
	})
	if err != nil || len(keys) != 2 {
		t.Fatalf("%v: %v", keys, err)
	}

	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
}

// Alarms for invented member ids cannot fill the memory.
func TestAlarms_bounded(t *testing.T) {
	list := newAlarms(nil)
	for i := range uint64(maxAlarms) {
		next, err := list.activate(Alarm{Member: i, Type: alarmNoSpace})
		if err != nil {
			t.Fatal(i, err)
		}
		list = next
	}
	if _, err := list.activate(Alarm{Member: maxAlarms, Type: alarmNoSpace}); !errors.Is(err, ErrTooManyAlarms) {
		t.Errorf("one more: %v", err)
	}
	if _, err := list.activate(Alarm{Member: 3, Type: alarmNoSpace}); err != nil {
		t.Errorf("one that is raised: %v", err)
	}
}
