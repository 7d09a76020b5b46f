//go:build interop

package cluster_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

const mebibyte = 1 << 20

// cappedMember is a member process with a cap on its memory.
type cappedMember struct {
	*member
	t    *testing.T
	conn *grpc.ClientConn
	http *http.Client
}

// newCappedMember configures a cluster of one member without starting it.
func newCappedMember(t *testing.T) *cappedMember {
	t.Helper()
	c := &cappedMember{member: newGroup(t, 1, false).Members[0], t: t, http: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}}}
	t.Cleanup(c.http.CloseIdleConnections)
	c.conn = c.connect()
	return c
}

// connect returns a new connection. Its fixed window keeps it from buffering what nobody reads.
func (c *cappedMember) connect() *grpc.ClientConn {
	c.t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+c.IP+":"+c.ClientPort, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithStaticStreamWindowSize(64<<10), grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// start starts the member with environment variables (NAME=value) and flags. As soon as its peak resident
// memory exceeds capMiB, the member is killed and the test fails.
func (c *cappedMember) start(capMiB int, settings ...string) *cappedMember {
	c.t.Helper()
	// The member adjusts its garbage collector after each cycle, which is late on a busy machine.
	argv := []string{"env", "GOGC=100"}
	flags := append(c.Flags(), "--election-timeout", "2000")
	for _, s := range settings {
		if strings.HasPrefix(s, "--") {
			flags = append(flags, s)
		} else {
			argv = append(argv, s)
		}
	}

	p := launch(c.t, c.Name, c.Home, append(append(argv, conclave), flags...)...)
	c.Proc = p

	var watching sync.WaitGroup
	watching.Go(func() {
		for tick := time.Tick(10 * time.Millisecond); p.Running(); <-tick {
			if peakMemory(p.Pid()) > capMiB {
				p.Kill()
			}
		}
	})
	c.t.Cleanup(func() {
		peak := peakMemory(p.Pid())
		if c.t.Logf("peak memory: %d of %d MiB", peak, capMiB); !p.Running() || peak > capMiB {
			c.t.Errorf("the member has exited, or has exceeded its cap of %d MiB", capMiB)
		}
		p.Kill()
		watching.Wait()
	})

	c.AwaitReady()
	return c
}

// peakMemory returns the peak of a process's resident memory in MiB, 0 if it has exited.
func peakMemory(pid int) (mib int) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, rest, _ := strings.Cut(string(text), "VmHWM:")
	_, _ = fmt.Sscan(rest, &mib)
	return mib >> 10 // VmHWM is in KiB
}

// mountSmallDisk moves the data directory to a file system of that many MiB.
func mountSmallDisk(m *member, mib int) (dir string) {
	t := m.Cluster.T
	t.Helper()
	needRoot(t)
	dir = t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%dm,mode=700", mib)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	m.DataDir = dir + "/data"
	return dir
}

// route is a call's name in gRPC and in JSON.
type route struct{ method, path string }

var (
	putRoute      = route{pb.KV_Put_FullMethodName, "/v3/kv/put"}
	rangeRoute    = route{pb.KV_Range_FullMethodName, "/v3/kv/range"}
	deleteRoute   = route{pb.KV_DeleteRange_FullMethodName, "/v3/kv/deleterange"}
	txnRoute      = route{pb.KV_Txn_FullMethodName, "/v3/kv/txn"}
	grantRoute    = route{pb.Lease_LeaseGrant_FullMethodName, "/v3/lease/grant"}
	watchRoute    = route{pb.Watch_Watch_FullMethodName, "/v3/watch"}
	snapshotRoute = route{pb.Maintenance_Snapshot_FullMethodName, "/v3/maintenance/snapshot"}
	memberRoute   = route{pb.Cluster_MemberAdd_FullMethodName, "/v3/cluster/member/add"}
	userRoute     = route{pb.Auth_UserAdd_FullMethodName, "/v3/auth/user/add"}
	roleRoute     = route{pb.Auth_RoleAdd_FullMethodName, "/v3/auth/role/add"}
)

// A protocol is how a test talks to a capped member: gRPC or JSON.
type protocol struct {
	*cappedMember
	json bool
}

// recvFunc reads the next response of a call into a message. With nil it discards it.
type recvFunc func(proto.Message) error

// prepare encodes a request once. The function that it returns sends it, and reads no response.
func (p protocol) prepare(r route, req proto.Message) func(context.Context) recvFunc {
	if p.json {
		body, err := protojson.Marshal(req)
		if err != nil {
			p.t.Fatal(err)
		}
		return func(ctx context.Context) recvFunc { return p.post(ctx, r.path, body) }
	}

	body, err := proto.Marshal(req)
	if err != nil {
		p.t.Fatal(err)
	}
	// Unknown fields are marshaled verbatim, so sending this message does not encode the request again.
	encoded := req.ProtoReflect().New()
	encoded.SetUnknown(body)

	return func(ctx context.Context) recvFunc {
		s, err := p.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, r.method)
		if err != nil {
			return func(proto.Message) error { return err }
		}
		_ = s.SendMsg(encoded.Interface()) // RecvMsg returns the error
		return func(m proto.Message) error {
			if m == nil {
				m = &pb.AuthStatusResponse{} // a placeholder for the discarded response
			}
			return s.RecvMsg(m)
		}
	}
}

func (p protocol) post(ctx context.Context, path string, body []byte) recvFunc {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, p.ClientURL()+path, bytes.NewReader(body))
	var resp *http.Response
	if err == nil {
		resp, err = p.http.Do(req) //nolint:bodyclose // when ctx is done
	}
	if err != nil {
		return func(proto.Message) error { return err }
	}

	context.AfterFunc(ctx, func() { _ = resp.Body.Close() })
	d := json.NewDecoder(resp.Body)
	return func(m proto.Message) error {
		if m == nil && resp.StatusCode == http.StatusOK {
			_, err := io.Copy(io.Discard, resp.Body)
			return err
		}

		type failure struct {
			Code    codes.Code
			Message string
		}
		var line struct {
			failure
			Result json.RawMessage
			Error  *failure
		}
		if err := d.Decode(&line); err != nil {
			return err
		}

		switch {
		case line.Error != nil:
			return grpcstatus.Error(line.Error.Code, line.Error.Message)
		case line.Result == nil:
			return grpcstatus.Error(line.Code, line.Message)
		}
		return protojson.Unmarshal(line.Result, m)
	}
}

// expect sends a request n times at once. Each must fail with one of the texts; "" stands for success.
func (p protocol) expect(n int, r route, req proto.Message, texts ...string) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), 2*time.Minute)
	defer cancel()

	send := p.prepare(r, req)
	results := make(chan error, n)
	for range n {
		go func() { results <- send(ctx)(nil) }()
	}

	for range n {
		err := <-results
		matches := false
		for _, text := range texts {
			wantedSuccess := err == nil && text == ""
			wantedError := err != nil && text != "" && strings.Contains(err.Error(), text)
			matches = matches || wantedSuccess || wantedError
		}
		if !matches {
			p.t.Fatalf("%s, JSON %t: %v, want one of %q", r.path, p.json, err, texts)
		}
	}
}

// forEachProtocol runs a test by gRPC and then by JSON.
func (c *cappedMember) forEachProtocol(test func(protocol)) {
	test(protocol{c, false})
	test(protocol{c, true})
}

// fill writes the keys k000, k001 and so on with values of a size.
func (c *cappedMember) fill(keys, size int) *cappedMember {
	c.t.Helper()
	value := make([]byte, size)
	batch := min(max(mebibyte/size, 1), 128) // about 1 MiB, within the default --max-txn-ops
	for first := 0; first < keys; first += batch {
		protocol{cappedMember: c}.expect(1, txnRoute, txnOf(min(batch, keys-first), func(i int) *pb.RequestOp {
			return putOp(&pb.PutRequest{Key: keyOf(first + i), Value: value})
		}), "")
	}
	return c
}

func keyOf(i int) []byte { return fmt.Appendf(nil, "k%03d", i) }

func allKeys() *pb.RangeRequest { return &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")} }

func txnOf(n int, op func(i int) *pb.RequestOp) *pb.TxnRequest {
	r := &pb.TxnRequest{}
	for i := range n {
		r.Success = append(r.Success, op(i))
	}
	return r
}

func repeated(n int, op *pb.RequestOp) *pb.TxnRequest {
	return txnOf(n, func(int) *pb.RequestOp { return op })
}

func rangeOp(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func txnOp(r *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}
}
