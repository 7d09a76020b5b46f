//go:build interop

package cluster_test

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coder/websocket"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// limitTests has a test for each row of the table in docs/limits.md. Each runs a member under a memory
// cap, and exceeds the limit by gRPC and by JSON where these can reach it.
var limitTests = map[string]func(*cappedMember){
	"initial members":                              limitOfMembers,
	"cluster size":                                 limitOfClusterSize,
	"learners":                                     limitOfLearners,
	"size of a request":                            limitOfRequestSize,
	"operations in a transaction":                  limitOfOperations,
	"keys that a transaction's compares read":      limitOfCompares,
	"values that a request keeps (`ignore_value`)": limitOfKeptValues,
	"size of a response":                           limitOfResponseSize,
	"memory to build one response":                 limitOfResponseMemory,
	"memory for all clients":                       limitOfAllResponses,
	"database size, without free pages":            limitOfQuota,
	"free space on the disks of log and database":  limitOfDisk,
	"TTL of a lease":                               limitOfTTL,
	"leases, watches, connections":                 limitOfNothing,
	"snapshots that clients download at once":      limitOfSnapshots,
	"names of users and roles":                     limitOfNames,
	"passwords":                                    limitOfPasswords,
	"discovery tokens of a service":                limitOfTokens,
}

func TestLimits_everyRowHasATest(t *testing.T) {
	text, err := os.ReadFile("../../docs/limits.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(text), "|---|---|---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	var rows []string
	for line := range strings.Lines(table) {
		rows = append(rows, strings.TrimSpace(strings.Split(line, "|")[1]))
	}
	slices.Sort(rows)
	if tested := slices.Sorted(maps.Keys(limitTests)); !slices.Equal(rows, tested) {
		t.Errorf("docs/limits.md has the rows\n%q\nand limitTests has\n%q", rows, tested)
	}
}

func TestLimitsRoot_holdUnderAMemoryCap(t *testing.T) {
	t.Parallel()
	tests := maps.Clone(limitTests)
	tests["memory for all clients: requests with many elements"] = limitOfBulkRequests
	tests["memory for all clients: watches that read slowly"] = limitOfSlowWatches
	for row, test := range tests {
		t.Run(row, func(t *testing.T) {
			t.Parallel()
			test(newCappedMember(t))
		})
	}
}

// The flag is tested here, and member resize in cmd/conclave.
func limitOfClusterSize(c *cappedMember) {
	awaitRefusal(c.t, launch(c.t, "refused", c.Home, conclave, "--initial-cluster", "default="+c.PeerURL(), "--cluster-size", "10"), "10", "9")
}

// The initial members are a flag, so no request reaches this limit.
func limitOfMembers(c *cappedMember) {
	list := c.Name + "=" + c.PeerURL()
	for i := range 64 {
		list += fmt.Sprintf(",other%d=http://%s:%d", i, c.IP, i+1)
	}
	flags := c.Flags()
	flags[len(flags)-1] = list
	awaitRefusal(c.t, launch(c.t, "refused", c.Home, append([]string{conclave}, flags...)...), "65", "64")
	c.start(100)
}

func limitOfLearners(c *cappedMember) {
	learner := func() *pb.MemberAddRequest {
		return &pb.MemberAddRequest{PeerURLs: []string{"http://" + c.IP + ":" + freePort(c.t)}, IsLearner: true}
	}
	protocol{cappedMember: c.start(100, "--strict-reconfig-check=false")}.expect(1, memberRoute, learner(), "")
	c.forEachProtocol(func(p protocol) { p.expect(1, memberRoute, learner(), "too many learner members") })
}

func limitOfRequestSize(c *cappedMember) {
	put := func(size int) *pb.PutRequest { return &pb.PutRequest{Key: []byte("k"), Value: make([]byte, size)} }
	c.start(250).forEachProtocol(func(p protocol) {
		p.expect(1, putRoute, put(3*mebibyte/2-16), "")
		p.expect(4, putRoute, put(3*mebibyte/2), "request is too large")
		p.expect(64, putRoute, put(3*mebibyte), "larger than max") // just beyond the limit of a JSON body
	})
}

const tooManyOps = "too many operations in txn request"

func limitOfOperations(c *cappedMember) {
	get := rangeOp(&pb.RangeRequest{Key: []byte("k")})
	flood := repeated(1_000_000, &pb.RequestOp{})
	c.start(300).forEachProtocol(func(p protocol) {
		p.expect(1, txnRoute, repeated(128, get), "")
		p.expect(1, txnRoute, repeated(129, get), tooManyOps)
		p.expect(1, txnRoute, repeated(64, txnOp(repeated(65, get))), tooManyOps)
		if p.json { // protojson may add a space to each operation
			flood.Success = flood.Success[:900_000]
		}
		p.expect(16, txnRoute, flood, tooManyOps)
		p.expect(16, txnRoute, repeated(1, txnOp(flood)), tooManyOps)
	})

	body, err := protojson.Marshal(flood)
	if err != nil {
		c.t.Fatal(err)
	}

	var sockets sync.WaitGroup
	for range 8 {
		sockets.Go(func() {
			conn, _, err := websocket.Dial(c.t.Context(), c.ClientURL()+txnRoute.path, nil) //nolint:bodyclose // Dial closes it
			if err != nil {
				c.t.Error(err)
				return
			}
			defer conn.CloseNow()
			_ = conn.Write(c.t.Context(), websocket.MessageText, body) // Read returns the error
			if _, response, err := conn.Read(c.t.Context()); !strings.Contains(string(response), tooManyOps) {
				c.t.Errorf("WebSocket: %s, %v", response, err)
			}
		})
	}
	sockets.Wait()
}

// These requests exceed no limit on list length, so only the memory limit stops them.
func limitOfBulkRequests(c *cappedMember) {
	empty := repeated(8, txnOp(repeated(36, txnOp(repeated(36, txnOp(repeated(36, &pb.RequestOp{})))))))
	c.start(512, "GOMEMLIMIT=512MiB").forEachProtocol(func(p protocol) {
		p.expect(1, txnRoute, empty, "key not found")
		n := 24
		if p.json { // takes ten times as long to decode
			n = 6
		}
		p.expect(n, txnRoute, empty, "key not found", "too many requests")
	})
}

func limitOfCompares(c *cappedMember) {
	compares := func(n int) *pb.TxnRequest {
		all := &pb.Compare{Key: []byte("k"), RangeEnd: []byte("l"), Target: pb.Compare_VALUE, Result: pb.Compare_GREATER}
		return &pb.TxnRequest{Compare: slices.Repeat([]*pb.Compare{all}, n), Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: []byte("x")})}}
	}
	c.start(150).fill(512, 100).forEachProtocol(func(p protocol) { // a value counts as 8 keys
		p.expect(1, txnRoute, compares(64), "")
		p.expect(8, txnRoute, compares(65), tooManyOps)
	})
}

func limitOfKeptValues(c *cappedMember) {
	keep := func(i int) *pb.RequestOp { return putOp(&pb.PutRequest{Key: keyOf(i), IgnoreValue: true}) }
	c.start(400).fill(17, mebibyte).forEachProtocol(func(p protocol) {
		p.expect(1, txnRoute, txnOf(16, keep), "")
		p.expect(16, txnRoute, txnOf(17, keep), "request is too large")
	})
}

const tooMuchMemory = "more than half of the member's memory"

// On a small host, or for JSON, the limit on memory may come first.
func limitOfResponseSize(c *cappedMember) {
	reads := repeated(128, rangeOp(allKeys()))
	c.start(500).fill(10_000, 2000).forEachProtocol(func(p protocol) {
		p.expect(1, txnRoute, reads, "larger than max", tooMuchMemory)
	})
}

func limitOfResponseMemory(c *cappedMember) {
	reads := repeated(32, rangeOp(allKeys()))
	writes := repeated(32, rangeOp(allKeys()))
	writes.Success[0] = putOp(&pb.PutRequest{Key: []byte("x")})
	newest := allKeys()
	newest.SortTarget = pb.RangeRequest_MOD
	newest.SortOrder = pb.RangeRequest_DESCEND
	newest.Limit = 1
	c.start(700, "GOMEMLIMIT=600MiB").fill(24, mebibyte).forEachProtocol(func(p protocol) {
		for _, r := range []*pb.TxnRequest{reads, writes, repeated(2, txnOp(reads))} {
			p.expect(2, txnRoute, r, tooMuchMemory, "timed out", "too many requests")
		}
		p.expect(1, txnRoute, reads, tooMuchMemory)
		p.expect(1, txnRoute, repeated(16, rangeOp(newest)), "") // reads only the values that it returns
	})
}

// Clients request 1 GiB and read nothing. The member keeps serving short reads.
func limitOfAllResponses(c *cappedMember) {
	c.start(1000).fill(16, mebibyte).forEachProtocol(func(p protocol) {
		ctx, cancel := context.WithCancel(c.t.Context())
		var calls sync.WaitGroup
		defer calls.Wait()
		defer cancel()

		const stalled = `conclave_refusals_total{resource="stalled"}`
		resetBefore := c.metric(stalled)
		previous := txnOf(16, func(i int) *pb.RequestOp {
			return putOp(&pb.PutRequest{Key: keyOf(i), IgnoreValue: true, PrevKv: true})
		})
		for _, load := range []struct {
			n    int
			send func(context.Context) recvFunc
		}{{1, p.prepare(txnRoute, previous)}, {32, p.prepare(rangeRoute, allKeys())}, {512, p.prepare(rangeRoute, &pb.RangeRequest{Key: keyOf(0)})}} {
			for range load.n {
				calls.Go(func() { load.send(ctx) })
			}
		}

		testkit.UntilNoError(c.t, time.Minute, "responses to use up their memory", func() error {
			if n := c.metric("conclave_answers_bytes"); n < 128*mebibyte {
				return fmt.Errorf("%v bytes", n)
			}
			return nil
		})

		p.expect(1, rangeRoute, &pb.RangeRequest{Key: []byte("absent")}, "")
		testkit.Until(c.t, "unread responses to be reset", func() bool { return c.metric(stalled) > resetBefore })
	})
}

// metric returns the value of one series.
func (c *cappedMember) metric(name string) (value float64) {
	_, text := c.get("/metrics")
	_, rest, _ := strings.Cut(text, "\n"+name+" ")
	_, _ = fmt.Sscan(rest, &value)
	return value
}

func (c *cappedMember) get(path string) (code int, text string) {
	resp, err := c.http.Get(c.ClientURL() + path)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body)
}

const noSpace = "database space exceeded"

func limitOfQuota(c *cappedMember) {
	put := &pb.PutRequest{Key: []byte("k"), Value: make([]byte, mebibyte)}
	c.start(250, "--quota-backend-bytes=4194304").forEachProtocol(func(p protocol) {
		for range 8 {
			p.expect(1, putRoute, put, "", noSpace)
		}
		p.expect(8, putRoute, put, noSpace)
		p.expect(1, rangeRoute, allKeys(), "")
	})
}

func limitOfDisk(c *cappedMember) {
	mountSmallDisk(c.member, 127)
	c.start(100).forEachProtocol(func(p protocol) {
		p.expect(8, putRoute, &pb.PutRequest{Key: []byte("k")}, noSpace)
		p.expect(1, rangeRoute, allKeys(), "")
	})
}

func watchOf(prevKV bool) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: prevKV,
	}}}
}

// watch opens a watch, and waits until it is created.
func (p protocol) watch(r *pb.WatchRequest) recvFunc {
	p.t.Helper()
	receive := p.prepare(watchRoute, r)(p.t.Context())
	var created pb.WatchResponse
	if err := receive(&created); err != nil || !created.Created {
		p.t.Fatalf("create a watch: %v, %v", &created, err)
	}
	return receive
}

// 16 watches that read nothing have a backlog of 1 GiB. Later ones ask for the previous values of deletions.
func limitOfSlowWatches(c *cappedMember) {
	const keys = 128
	c.start(700).forEachProtocol(func(p protocol) {
		for range 8 {
			p.watch(watchOf(true))
		}
	})

	c.fill(keys, mebibyte/4)
	for i := range keys {
		protocol{cappedMember: c}.expect(1, deleteRoute, &pb.DeleteRangeRequest{Key: keyOf(i)}, "")
	}

	deletions := watchOf(true)
	deletions.GetCreateRequest().StartRevision = 1
	deletions.GetCreateRequest().Filters = []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT}
	c.forEachProtocol(func(p protocol) {
		for range 6 {
			p.watch(deletions)
		}
	})

	receive := protocol{cappedMember: c}.watch(deletions)
	for n := 0; n < keys; {
		var r pb.WatchResponse
		if err := receive(&r); err != nil || len(r.Events) == 0 || len(r.Events) > 5 {
			c.t.Fatalf("after %d events: %d more, %v", n, len(r.Events), err)
		}
		n += len(r.Events)
	}
}

func limitOfTTL(c *cappedMember) {
	c.start(100).forEachProtocol(func(p protocol) {
		p.expect(1, grantRoute, &pb.LeaseGrantRequest{TTL: 9_000_000_000}, "")
		p.expect(1, grantRoute, &pb.LeaseGrantRequest{TTL: 9_000_000_001}, "too large lease TTL")
	})
}

func limitOfNothing(c *cappedMember) {
	c.start(250).forEachProtocol(func(p protocol) {
		for range 10 {
			p.expect(100, grantRoute, &pb.LeaseGrantRequest{TTL: 600}, "")
		}
		for range 200 {
			c.conn = c.connect() // each JSON watch has its own too
			p.watch(watchOf(false))
		}
	})
}

func limitOfSnapshots(c *cappedMember) {
	c.start(300).fill(24, mebibyte).forEachProtocol(func(p protocol) {
		ctx, cancel := context.WithCancel(c.t.Context())
		defer cancel()
		download := func() error { return p.prepare(snapshotRoute, &pb.SnapshotRequest{})(ctx)(&pb.SnapshotResponse{}) }
		for range 4 {
			testkit.UntilNoError(c.t, time.Minute, "a download to start", download) // earlier ones may still be closing
		}
		if err := download(); err == nil || !strings.Contains(err.Error(), "too many snapshots") {
			c.t.Errorf("the fifth download, JSON %t: %v", p.json, err)
		}
	})
}

func limitOfNames(c *cappedMember) {
	c.start(100, "--bcrypt-cost=4").forEachProtocol(func(p protocol) {
		name := fmt.Sprintf("%32768t", p.json)
		p.expect(1, userRoute, &pb.AuthUserAddRequest{Name: name, Password: "a password"}, "")
		p.expect(1, roleRoute, &pb.AuthRoleAddRequest{Name: name}, "")
		p.expect(1, userRoute, &pb.AuthUserAddRequest{Name: name + "x", Password: "a password"}, "longer than 32768 bytes")
		p.expect(1, roleRoute, &pb.AuthRoleAddRequest{Name: name + "x"}, "longer than 32768 bytes")
	})
}

func limitOfPasswords(c *cappedMember) {
	c.start(100, "--bcrypt-cost=4").forEachProtocol(func(p protocol) {
		name := fmt.Sprint("user-", p.json)
		p.expect(1, userRoute, &pb.AuthUserAddRequest{Name: name, Password: strings.Repeat("x", 73)}, "longer than 72 bytes")
		p.expect(1, userRoute, &pb.AuthUserAddRequest{Name: name, Password: strings.Repeat("x", 72)}, "")
	})
}

// Discovery is served over HTTP only. A new token replaces the oldest unused one.
func limitOfTokens(c *cappedMember) {
	if code, text := c.start(150, "--enable-discovery").get("/new?size=65"); code != http.StatusBadRequest {
		c.t.Errorf("a token for 65 members: %d %s", code, text)
	}

	create := func() string {
		code, url := c.get("/new?size=64")
		if code != http.StatusOK {
			c.t.Errorf("create a token: %d %s", code, url)
		}
		return strings.TrimSpace(strings.TrimPrefix(url, c.ClientURL())) + "/_config/size"
	}

	// With the oldest, 63 * 65 more make 4096 tokens. The next one must replace the oldest.
	oldest := create()
	var clients sync.WaitGroup
	for range 63 {
		clients.Go(func() {
			for i := 0; i < 65 && !c.t.Failed(); i++ {
				create()
			}
		})
	}
	clients.Wait()

	for _, want := range []int{http.StatusOK, http.StatusNotFound} {
		if code, text := c.get(oldest); code != want {
			c.t.Errorf("the oldest token: %d %s, want %d", code, text, want)
		}
		create()
	}
}
