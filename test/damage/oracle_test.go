//go:build linux

package damage_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"

	"github.com/conclave-kv/conclave/test/diskdamage"
)

const (
	dataPrefix, dataEnd = "data/", "data0"
	requestTimeout      = 3 * time.Second
)

var (
	dataKey        = regexp.MustCompile(dataPrefix + `\d{3}`)
	errWrongAnswer = errors.New("wrong answer")
)

func wrongAnswerf(format string, args ...any) error {
	return fmt.Errorf("%w: %.600s", errWrongAnswer, fmt.Sprintf(format, args...))
}

// classifyError turns an error that makes a claim about the data, such as "user not found", into a wrong answer.
func classifyError(err error) error {
	switch status.Code(err) {
	case codes.NotFound, codes.OutOfRange, codes.PermissionDenied, codes.InvalidArgument, codes.FailedPrecondition, codes.Unauthenticated:
		return wrongAnswerf("%v", err)
	default:
		return err
	}
}

// A probe sends requests to one member. It returns nil, the member's error, or errWrongAnswer.
type probe func(context.Context, *member) error

// A query is a query whose result never changes after the template is prepared.
type query func(context.Context, *member) (string, error)

func (t *template) queries() map[string]query {
	questions := map[string]query{"users": queryUsers, "leases": queryLeases, "members": queryMembers}
	if !t.etcd {
		questions["certificates"] = queryCertificates
		questions["access"] = t.queryAccess
	}
	return questions
}

func queryUsers(ctx context.Context, m *member) (answer string, err error) {
	auth := pb.NewAuthClient(m.conn)
	err = catch(func() {
		answer = fmt.Sprint(mustValue(auth.UserList(ctx, &pb.AuthUserListRequest{})).GetUsers(), mustValue(auth.RoleList(ctx, &pb.AuthRoleListRequest{})).GetRoles())
		state := mustValue(auth.AuthStatus(ctx, &pb.AuthStatusRequest{}))
		for _, name := range users {
			answer += fmt.Sprint(state.GetEnabled(), state.GetAuthRevision(), mustValue(auth.UserGet(ctx, &pb.AuthUserGetRequest{Name: name})).GetRoles(),
				mustValue(auth.RoleGet(ctx, &pb.AuthRoleGetRequest{Role: name})).GetPerm())
			if state.GetEnabled() {
				mustValue(auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: name, Password: "password of " + name}))
			}
		}
	})
	return answer, err
}

func queryLeases(ctx context.Context, m *member) (string, error) {
	var lines []string
	err := catch(func() {
		c := pb.NewLeaseClient(m.conn)
		for _, l := range mustValue(c.LeaseLeases(ctx, &pb.LeaseLeasesRequest{})).GetLeases() {
			lease := mustValue(c.LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: l.GetID(), Keys: true}))
			lines = append(lines, fmt.Sprintf("%d %d %s", l.GetID(), lease.GetGrantedTTL(), slices.SortedFunc(slices.Values(lease.GetKeys()), bytes.Compare)))
		}
	})
	return sortedLines(lines), err
}

func queryMembers(ctx context.Context, m *member) (string, error) {
	list, err := pb.NewClusterClient(m.conn).MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
	if id := list.GetHeader().GetMemberId(); err == nil && id != m.id {
		return "", wrongAnswerf("its ID is %x, want %x", id, m.id)
	}
	lines := []string{fmt.Sprint(list.GetHeader().GetClusterId())}
	for _, e := range list.GetMembers() {
		lines = append(lines, fmt.Sprint(e.GetID(), e.GetName(), e.GetPeerURLs(), e.GetClientURLs(), e.GetIsLearner()))
	}
	return sortedLines(lines), err
}

func queryCertificates(ctx context.Context, m *member) (string, error) {
	list, err := conclavepb.NewPKIClient(m.conn).List(ctx, &conclavepb.ListRequest{})
	var lines []string
	for _, c := range list.GetCertificates() {
		if strings.Contains(c.GetSubject(), "alice") {
			lines = append(lines, fmt.Sprint(c.GetSerial(), c.GetSubject(), c.GetNotAfter(), c.GetRevoked()))
		}
	}
	return sortedLines(lines), err
}

// queryAccess checks that a user can read only her keys, and only with her valid certificate.
func (t *template) queryAccess(ctx context.Context, m *member) (string, error) {
	read := func(config *tls.Config, key string) error {
		conn := m.dial(config)
		defer conn.Close()
		_, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte(key)})
		return err
	}
	if read(t.revoked, "alice/key") == nil || read(t.alice, "bob/key") == nil {
		return "", wrongAnswerf("a forbidden read succeeded")
	}
	return "", read(t.alice, "alice/key")
}

func sortedLines(lines []string) string {
	return strings.Join(slices.Sorted(slices.Values(lines)), "\n")
}

// keysAt returns the keys at a revision, in their order.
func (t *template) keysAt(revision int64) []*mvccpb.KeyValue {
	live := map[string]*mvccpb.KeyValue{}
	for _, e := range t.history {
		if e.Kv.ModRevision > revision {
			break
		}
		if live[string(e.Kv.Key)] = e.Kv; e.Type == mvccpb.Event_DELETE {
			delete(live, string(e.Kv.Key))
		}
	}
	return slices.SortedFunc(maps.Values(live), func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
}

func (t *template) lastRevision() int64 { return t.history[len(t.history)-1].Kv.ModRevision }

// eventsAfter returns the events after a revision.
func (t *template) eventsAfter(revision int64) []*mvccpb.Event {
	return t.history[slices.IndexFunc(t.history, func(e *mvccpb.Event) bool { return e.Kv.ModRevision > revision }):]
}

// readable returns every version of a key that a client can read at floor or later.
func (t *template) readable(floor int64) []*mvccpb.KeyValue {
	versions := t.keysAt(floor)
	for _, e := range t.eventsAfter(floor) {
		if e.Type == mvccpb.Event_PUT {
			versions = append(versions, e.Kv)
		}
	}
	return versions
}

func checkRange(request *pb.RangeRequest, want ...*mvccpb.KeyValue) probe {
	return func(ctx context.Context, m *member) error {
		resp, err := m.kv().Range(ctx, request)
		if err != nil {
			return err
		}

		if len(resp.GetKvs()) != len(want) || resp.GetCount() != int64(len(want)) {
			return wrongAnswerf("%d keys and the count %d, want %d", len(resp.GetKvs()), resp.GetCount(), len(want))
		}
		for i, kv := range resp.GetKvs() {
			if request.GetKeysOnly() && bytes.Equal(kv.Key, want[i].Key) && kv.ModRevision == want[i].ModRevision {
				continue
			}
			if !proto.Equal(kv, want[i]) {
				return wrongAnswerf("%.250v, want %.250v", kv, want[i])
			}
		}
		return nil
	}
}

// watch passes events to visit until that returns true or an error.
func watch(ctx context.Context, m *member, request *pb.WatchCreateRequest, visit func(*mvccpb.Event) (bool, error)) error {
	stream, err := pb.NewWatchClient(m.conn).Watch(ctx)
	if err != nil {
		return err
	}
	stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}) // Recv returns its error

	for {
		resp, err := stream.Recv()
		switch {
		case err != nil:
			return err
		case resp.GetCompactRevision() != 0:
			return wrongAnswerf("revision %d is compacted", resp.GetCompactRevision())
		case resp.GetCanceled():
			return fmt.Errorf("the watch was canceled: %s", resp.GetCancelReason())
		}

		for _, e := range resp.GetEvents() {
			if done, err := visit(e); done || err != nil {
				return err
			}
		}
	}
}

func (t *template) checkWatch(floor int64) probe {
	return func(ctx context.Context, m *member) error {
		want := t.eventsAfter(floor)
		request := &pb.WatchCreateRequest{Key: []byte(dataPrefix), RangeEnd: []byte(dataEnd), StartRevision: floor + 1, PrevKv: true}
		return watch(ctx, m, request, func(e *mvccpb.Event) (bool, error) {
			if !proto.Equal(e, want[0]) {
				return false, wrongAnswerf("%.250v, want %.250v", e, want[0])
			}
			want = want[1:]
			return len(want) == 0, nil
		})
	}
}

func (t *template) checkSnapshot(floor int64) probe {
	return func(ctx context.Context, m *member) error {
		var file bytes.Buffer
		stream, err := m.maintenance().Snapshot(ctx, &pb.SnapshotRequest{})
		if err == nil {
			_, err = client.ReceiveSnapshot(&file, stream, func(int64, int64) {})
		}
		if err != nil {
			return err
		}

		records, err := diskdamage.LiveRecords(file.Bytes())
		if err != nil {
			return wrongAnswerf("%v", err)
		}

		name := func(kv *mvccpb.KeyValue) string { return fmt.Sprint(string(kv.Key), "@", kv.ModRevision) }
		found := map[string]*mvccpb.KeyValue{}
		for _, rec := range records {
			if kv := new(mvccpb.KeyValue); rec.Bucket == "key" {
				if err := proto.Unmarshal(rec.Value, kv); err != nil {
					return wrongAnswerf("record %q: %v", rec.Key, err)
				}
				found[name(kv)] = kv
			}
		}

		for _, want := range t.readable(floor) {
			if kv := found[name(want)]; !proto.Equal(kv, want) {
				return wrongAnswerf("%.250v, want %.250v", kv, want)
			}
		}
		return nil
	}
}

// probes returns the probes of the template's data. Revisions before floor may be compacted.
func (t *template) probes(floor int64) map[string]probe {
	from, to, last := []byte(dataPrefix), []byte(dataEnd), t.lastRevision()
	probes := map[string]probe{
		"range":              checkRange(&pb.RangeRequest{Key: from, RangeEnd: to}, t.keysAt(last)...),
		"range of keys":      checkRange(&pb.RangeRequest{Key: from, RangeEnd: to, KeysOnly: true}, t.keysAt(last)...),
		"range of history":   checkRange(&pb.RangeRequest{Key: from, RangeEnd: to, Revision: floor}, t.keysAt(floor)...),
		"serializable range": checkRange(&pb.RangeRequest{Key: from, RangeEnd: to, Serializable: true}, t.keysAt(last)...),
		"watch":              t.checkWatch(floor),
		"whole snapshot":     t.checkSnapshot(floor),
	}

	for name, ask := range t.queries() {
		probes[name] = func(ctx context.Context, m *member) error {
			answer, err := ask(ctx, m)
			if err == nil && answer != t.wantResults[name] {
				return wrongAnswerf("%q, want %q", answer, t.wantResults[name])
			}
			return err
		}
	}
	return probes
}
