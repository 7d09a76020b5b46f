package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/storage/digest"
)

var (
	// ErrNoSpace: a NOSPACE alarm is raised, and so requests that add data are refused.
	// Requests that free space, and those that run the cluster, are still applied.
	ErrNoSpace = errors.New("database space exceeded")
	// ErrCorruptCluster: a user raised a CORRUPT alarm, and so keys do not change.
	ErrCorruptCluster = errors.New("corrupt cluster")
	// ErrTooManyAlarms: maxAlarms is reached. Only alarms for invented member ids can be so many.
	ErrTooManyAlarms = errors.New("too many alarms: disarm some first")
)

// maxAlarms bounds the alarms. It allows two kinds for a few hundred members.
const maxAlarms = 1000

// Alarm says that something is wrong with a member.
type Alarm struct {
	Member uint64 // as the request said; it need not exist
	Type   pb.AlarmType
	// Own: a member raised the alarm, and clears it automatically. Other alarms stay until a
	// user disarms them.
	Own bool
}

// Alarms is the immutable set of raised alarms, sorted by type and member. Entries of the
// log raise and clear them, so that all members agree which writes came before an alarm.
type Alarms struct {
	list             []Alarm
	noSpace, corrupt bool // an alarm of that type is raised; corrupt counts only those of users
}

var bucketAlarm = []byte("alarm")

// ownAlarm is the value of an own alarm in etcd's bucket. The value of all others is empty, as
// in etcd: the key holds the whole alarm.
var ownAlarm = []byte("own")

// All returns the alarms. The caller must not change them.
func (a *Alarms) All() []Alarm { return a.list }

// Active reports whether an alarm of a type is raised for any member.
func (a *Alarms) Active(t pb.AlarmType) bool {
	return slices.ContainsFunc(a.list, func(e Alarm) bool { return e.Type == t })
}

// StopWrites reports whether a user raised a CORRUPT alarm. An own CORRUPT alarm does not stop
// writes. It names a member whose data differs from the majority's: only that member stops
// answering requests.
func (a *Alarms) StopWrites() bool { return a.corrupt }

// Get returns the alarm of a type for a member.
func (a *Alarms) Get(t pb.AlarmType, member uint64) (Alarm, bool) {
	i, found := a.find(t, member)
	if !found {
		return Alarm{}, false
	}
	return a.list[i], true
}

func (a *Alarms) find(t pb.AlarmType, member uint64) (int, bool) {
	return slices.BinarySearchFunc(a.list, Alarm{Type: t, Member: member}, compareAlarms)
}

func compareAlarms(x, y Alarm) int {
	return cmp.Or(cmp.Compare(x.Type, y.Type), cmp.Compare(x.Member, y.Member))
}

func newAlarms(list []Alarm) *Alarms {
	a := &Alarms{list: list}
	a.noSpace = a.Active(pb.AlarmType_NOSPACE)
	a.corrupt = slices.ContainsFunc(list, func(e Alarm) bool { return e.Type == pb.AlarmType_CORRUPT && !e.Own })
	return a
}

// activate raises an alarm. If a member and a user both raise it, it counts as the user's.
func (a *Alarms) activate(e Alarm) (*Alarms, error) {
	i, found := a.find(e.Type, e.Member)
	userTakesOver := found && a.list[i].Own && !e.Own
	switch {
	case found && !userTakesOver:
		return a, nil
	case !found && len(a.list) >= maxAlarms:
		return a, ErrTooManyAlarms
	}
	list := slices.Clone(a.list)
	if found {
		list[i] = e
	} else {
		list = slices.Insert(list, i, e)
	}
	return newAlarms(list), nil
}

// deactivate clears an alarm. A member can clear only an own alarm.
func (a *Alarms) deactivate(e Alarm) (next *Alarms, cleared bool) {
	i, found := a.find(e.Type, e.Member)
	if !found || (e.Own && !a.list[i].Own) {
		return a, false
	}
	return newAlarms(slices.Delete(slices.Clone(a.list), i, i+1)), true
}

// applyAlarm applies a request of a user or a member. As in etcd, the response has the alarm
// that was raised or cleared.
func (m *Machine) applyAlarm(index uint64, req *request) Result {
	var r pb.AlarmRequest
	m.decode(index, req.body, &r)
	own := req.kind == KindOwnAlarm
	if !own {
		if err := m.authorizeAlarm(req, &r); err != nil {
			return Result{Err: err}
		}
	}

	resp := &pb.AlarmResponse{Header: &pb.ResponseHeader{}}
	e := Alarm{Member: r.MemberID, Type: r.Alarm, Own: own}
	before := m.alarms
	touched := false
	switch {
	case e.Type == pb.AlarmType_NONE:
	case r.Action == pb.AlarmRequest_ACTIVATE:
		next, err := m.alarms.activate(e)
		if err != nil {
			return Result{Err: err}
		}
		m.alarms = next
		touched = true
	case r.Action == pb.AlarmRequest_DEACTIVATE:
		m.alarms, touched = m.alarms.deactivate(e)
	}

	if touched {
		resp.Alarms = []*pb.AlarmMember{{MemberID: r.MemberID, Alarm: r.Alarm}}
	}
	if m.alarms != before {
		m.changed.alarms = m.alarms
	}
	return Result{Response: resp}
}

// authorizeAlarm is authorize for a user's request about alarms.
func (m *Machine) authorizeAlarm(req *request, r *pb.AlarmRequest) error {
	if m.rules().onlyRootDisarms && r.Action == pb.AlarmRequest_DEACTIVATE {
		return m.authorize(req, nil) // without a request to check, only root is authorized
	}
	return m.authorize(req, r)
}

// check refuses a request to the key-value store that a raised alarm forbids.
func (a *Alarms) check(kind Kind, txn *pb.TxnRequest) error {
	switch {
	case a.corrupt && kind != KindLeaseClock:
		return ErrCorruptCluster
	case a.noSpace && addsData(kind, txn):
		return ErrNoSpace
	}
	return nil
}

func addsData(kind Kind, txn *pb.TxnRequest) bool {
	return kind == KindPut || kind == KindLeaseGrant || (kind == KindTxn && puts(txn))
}

// puts reports whether a transaction may put a key.
func puts(r *pb.TxnRequest) bool {
	for _, ops := range [2][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range ops {
			if op.GetRequestPut() != nil || (op.GetRequestTxn() != nil && puts(op.GetRequestTxn())) {
				return true
			}
		}
	}
	return false
}

// write replaces the content of etcd's bucket by these alarms.
func (a *Alarms) write(tx *bbolt.Tx) error {
	bucket := tx.Bucket(bucketAlarm)
	var staleKeys [][]byte
	err := bucket.ForEach(func(k, v []byte) error {
		if e, err := readAlarm(k, v); err != nil || !slices.Contains(a.list, e) {
			staleKeys = append(staleKeys, bytes.Clone(k))
		}
		return nil
	})
	if err != nil {
		return err
	}

	for _, k := range staleKeys {
		if err := digest.Delete(tx, bucketAlarm, k); err != nil {
			return err
		}
	}

	for _, e := range a.list {
		key, err := proto.MarshalOptions{Deterministic: true}.Marshal(&pb.AlarmMember{MemberID: e.Member, Alarm: e.Type})
		if err != nil {
			return err
		}
		var value []byte
		if e.Own {
			value = ownAlarm
		}
		if err := digest.Put(tx, bucketAlarm, key, value); err != nil {
			return err
		}
	}
	return nil
}

// loadAlarms reads what write, or etcd, wrote.
func loadAlarms(tx *bbolt.Tx) (*Alarms, error) {
	var list []Alarm
	err := tx.Bucket(bucketAlarm).ForEach(func(k, v []byte) error {
		e, err := readAlarm(k, v)
		if err != nil {
			return fmt.Errorf("read alarm %x: %w", k, err)
		}
		list = append(list, e)
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(list, compareAlarms)
	return newAlarms(list), nil
}

func readAlarm(k, v []byte) (Alarm, error) {
	var e pb.AlarmMember
	if err := proto.Unmarshal(k, &e); err != nil {
		return Alarm{}, err
	}
	return Alarm{Member: e.MemberID, Type: e.Alarm, Own: bytes.Equal(v, ownAlarm)}, nil
}
