package discovery

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/bootstrap"
)

// fakeRegistry is a cluster that answers with the size and the members in its fields,
// and accepts every registration.
type fakeRegistry struct {
	pb.UnimplementedKVServer
	size    string
	members []*mvccpb.KeyValue
	more    bool        // responses claim that there are more keys
	hangs   atomic.Bool // it never responds
}

func (r *fakeRegistry) Range(ctx context.Context, req *pb.RangeRequest) (*pb.RangeResponse, error) {
	if r.hangs.Load() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	resp := &pb.RangeResponse{Header: &pb.ResponseHeader{Revision: 1}, More: r.more}
	if strings.HasSuffix(string(req.Key), sizeKey) {
		resp.Kvs = []*mvccpb.KeyValue{{Key: req.Key, Value: []byte(r.size)}}
	} else {
		resp.Kvs = r.members
	}
	return resp, nil
}

func (r *fakeRegistry) Txn(_ context.Context, req *pb.TxnRequest) (*pb.TxnResponse, error) {
	put := req.Success[0].GetRequestPut()
	r.members = append(r.members, &mvccpb.KeyValue{Key: put.Key, Value: put.Value})
	return &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: 2}, Succeeded: true}, nil
}

// registered returns a member's registration, under the ID of its URL or under another one.
func registered(name, url, id string) *mvccpb.KeyValue {
	if id == "" {
		id = fmt.Sprintf("%x", bootstrap.MemberID([]string{url}, "t"))
	}
	return &mvccpb.KeyValue{Key: []byte(registryPrefix + "t/members/" + id), Value: []byte(name + "=" + url)}
}

func serveKeys(t *testing.T, keys *fakeRegistry) (endpoint string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterKVServer(server, keys)
	go func() { _ = server.Serve(ln) }()
	t.Cleanup(server.Stop)
	return "http://" + ln.Addr().String()
}

// form starts a member with the token t at an endpoint.
func form(t *testing.T, endpoint string, self bootstrap.Self, timeout time.Duration) (bootstrap.Plan, error) {
	t.Helper()
	o := NewClusterOptions()
	o.Token = "t"
	o.Endpoints = []string{endpoint}
	source, err := NewCluster(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = source.Close() })
	return bootstrap.Resolve(t.Context(), source, self, bootstrap.Options{
		Timeout: timeout, Backoff: bootstrap.Backoff{Min: time.Millisecond, Max: 10 * time.Millisecond}, Log: zerolog.Nop(),
	})
}

// wantLine checks that an error is of a kind, has a single line, and contains the texts.
func wantLine(t *testing.T, plan bootstrap.Plan, err, kind error, texts ...string) {
	t.Helper()
	if !errors.Is(err, kind) || strings.Contains(err.Error(), "\n") {
		t.Errorf("plan %s, error %v; want one line of %q", plan, err, kind)
		return
	}
	for _, text := range texts {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("no %q in %v", text, err)
		}
	}
}

func TestCluster_reportsTheAddressThatReachesIt(t *testing.T) {
	t.Parallel()
	var seen bootstrap.Registry
	member := self(1)
	member.Choose = func(r bootstrap.Registry) (bootstrap.Self, error) {
		seen = r
		return self(1), nil
	}

	_, err := form(t, serveKeys(t, &fakeRegistry{size: "1"}), member, time.Minute)
	if err != nil || seen.ReachedFrom.String() != "127.0.0.1" {
		t.Errorf("the chooser saw %+v, %v", seen, err)
	}
}

// The start fails immediately if a registry returns an invalid size or invalid members.
func TestCluster_badRegistries(t *testing.T) {
	t.Parallel()
	var hundreds []*mvccpb.KeyValue
	for i := range 300 {
		hundreds = append(hundreds, registered(fmt.Sprint("m", i), fmt.Sprintf("http://192.0.2.66:%d", 1000+i), ""))
	}

	for name, c := range map[string]struct {
		keys *fakeRegistry
		text string
	}{
		"size 0":               {&fakeRegistry{size: "0"}, "size key is bad"},
		"negative size":        {&fakeRegistry{size: "-3"}, "size key is bad"},
		"huge size":            {&fakeRegistry{size: "4294967299"}, "size key is bad"},
		"size is not a number": {&fakeRegistry{size: "three\n"}, "size key is bad"},
		"a wrong member":       {&fakeRegistry{size: "3", members: []*mvccpb.KeyValue{registered("evil", "http://192.0.2.66:2380", "1")}}, "but its id is"},
		"odd characters":       {&fakeRegistry{size: "3", members: []*mvccpb.KeyValue{registered("\x1b[2J\n", "http://192.0.2.66:2380", "")}}, "is not of the form name=URL"},
		"two of one name":      {&fakeRegistry{size: "2", members: []*mvccpb.KeyValue{registered("m1", "http://192.0.2.66:2380", "")}}, `two initial members are named "m1"`},
		"hundreds of others":   {&fakeRegistry{size: "3", members: hundreds, more: true}, "cluster is full"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			plan, err := form(t, serveKeys(t, c.keys), self(1), time.Minute)
			wantLine(t, plan, err, bootstrap.ErrRefused, c.text)
		})
	}
}

// A member waits for a registry that is unreachable or incomplete, and reports the cause when
// --discovery-timeout expires.
func TestCluster_failingRegistries(t *testing.T) {
	t.Parallel()
	page := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html>Welcome</html>") }))
	t.Cleanup(page.Close)
	hangs := &fakeRegistry{size: "3"}
	hangs.hangs.Store(true)

	// The local address of an open connection has no listener, and no other process can bind it.
	held, err := net.Dial("tcp", page.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = held.Close() })

	for name, c := range map[string]struct{ endpoint, text string }{
		"a member never comes": {serveKeys(t, &fakeRegistry{size: "3"}), "1 of 3 members have registered"},
		"it hangs":             {serveKeys(t, hangs), "--discovery-endpoints"},
		"a page":               {page.URL, "HTTP"},
		"nobody is there":      {"http://" + held.LocalAddr().String(), "connection refused"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			wantTimeout(t, 2*time.Second, c.text, func(timeout time.Duration) (bootstrap.Plan, error) {
				return form(t, c.endpoint, self(1), timeout)
			})
		})
	}
}

// If the registry becomes unreachable after this member has registered, the member waits, and names
// the registry when it times out. The same command continues once the registry recovers.
func TestCluster_lostHalfWay(t *testing.T) {
	t.Parallel()
	keys := &fakeRegistry{size: "2", members: []*mvccpb.KeyValue{registered("m1", self(1).PeerURLs[0], "")}}
	endpoint := serveKeys(t, keys)

	keys.hangs.Store(true)
	plan, err := form(t, endpoint, self(1), 100*time.Millisecond)
	wantLine(t, plan, err, bootstrap.ErrTimeout, "--discovery-endpoints "+endpoint)

	keys.hangs.Store(false)
	for _, i := range []int{2, 1} {
		if plan, err := form(t, endpoint, self(i), time.Minute); err != nil || len(plan.Members) != 2 {
			t.Errorf("member %d: plan %s, error %v", i, plan, err)
		}
	}
}

func TestCluster_itself(t *testing.T) {
	t.Parallel()
	endpoint := serveKeys(t, &fakeRegistry{size: "1"})
	own := self(1)
	own.ClientURLs = []string{strings.Replace(endpoint, "127.0.0.1", "localhost", 1)}
	plan, err := form(t, endpoint, own, time.Minute)
	wantLine(t, plan, err, bootstrap.ErrRefused, "is this member itself")
}
