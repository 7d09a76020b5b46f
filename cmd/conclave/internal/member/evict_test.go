package member

import (
	"context"
	"flag"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"
	etcdpb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
)

// fakeStatusServer answers status requests as the member with that id.
type fakeStatusServer struct {
	etcdpb.UnimplementedMaintenanceServer
	id uint64
}

func (s fakeStatusServer) Status(context.Context, *etcdpb.StatusRequest) (*etcdpb.StatusResponse, error) {
	return &etcdpb.StatusResponse{Header: &etcdpb.ResponseHeader{MemberId: s.id}}, nil
}

func serveStatus(t *testing.T, id uint64) (endpoint string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	etcdpb.RegisterMaintenanceServer(server, fakeStatusServer{id: id})
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(ln)
	}()
	t.Cleanup(func() { server.Stop(); <-done })
	return "http://" + ln.Addr().String()
}

func TestMemberEvict_asksAnotherMember(t *testing.T) {
	app := cli.NewApp()
	noFlags := flag.NewFlagSet("", flag.ContinueOnError)
	top := cli.NewContext(app, noFlags, cli.NewContext(app, noFlags, nil))
	first := serveStatus(t, 1)
	second := serveStatus(t, 2)
	third := serveStatus(t, 3)

	for name, c := range map[string]struct{ endpoints, want []string }{
		"several": {[]string{first, second, third}, []string{first, second}},
		"alone":   {[]string{third}, []string{third}}, // which then says what to do
	} {
		s := &session.Session{
			CLI:     cli.NewContext(app, noFlags, top),
			Options: client.Options{Endpoints: c.endpoints},
		}
		cl, err := s.Connect()
		if err != nil {
			t.Fatal(err)
		}

		othersClient, err := connectToOthers(s, cl, 3)
		if err != nil {
			t.Fatal(err)
		}
		if got := othersClient.Endpoints(); !slices.Equal(got, c.want) {
			t.Errorf("%s: asks %q, want %q", name, got, c.want)
		}

		_ = othersClient.Close()
		_ = cl.Close()
	}
}

func TestEvict_removesFirstIfTheQuorumNeedsTheMember(t *testing.T) {
	m := []*etcdpb.Member{{ID: 1, Name: "m1"}, {ID: 2, Name: "m2"}, {ID: 3, Name: "m3"}, {ID: 4, Name: "m4"}}
	learner := &etcdpb.Member{ID: 5, Name: "m5", IsLearner: true}
	unstarted := &etcdpb.Member{ID: 6}

	for name, c := range map[string]struct {
		members []*etcdpb.Member // the first one is evicted
		down    []string
		want    bool
	}{
		"two":                    {m[:2], nil, true},
		"two and two non-voters": {[]*etcdpb.Member{m[0], m[1], learner, unstarted}, nil, true},
		"a learner":              {[]*etcdpb.Member{learner, m[0], m[1]}, []string{client.MemberLabel(m[1])}, false},
		"three":                  {m[:3], nil, false},
		"four":                   {m, nil, false},
		"four with one down":     {m, []string{client.MemberLabel(m[3])}, true},
	} {
		if got := removalNeedsItsVote(c.members, c.members[0], c.down); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestEvict_warnsOfAReusedID(t *testing.T) {
	members := []*etcdpb.Member{{ID: 1, Name: "m4"}, {ID: 2}}
	for id, want := range map[uint64]bool{1: true, 2: false, 3: false} {
		if text := formerIDText(id, members); strings.Contains(text, "now belongs to") != want {
			t.Errorf("ID %d: %q", id, text)
		}
	}
}
