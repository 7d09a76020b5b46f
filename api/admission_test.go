package api

import (
	"encoding/binary"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/conclave-kv/conclave/internal/base/budget"
)

func TestAdmission_coversHTTPAndGRPCGo(t *testing.T) {
	const refused = "etcdserver: too many requests"
	memory := budget.New(512 << 20)
	f := start(t, "https", func(o *Options) {
		o.Memory = memory
		o.GRPCServer = true
		o.RequestTimeout = 100 * time.Millisecond
	})
	web := f.httpClient(t, true)
	conn := f.etcd(t, f.urls[0]).ActiveConnection()

	// Another client holds all memory for requests and streams.
	for _, kind := range []budget.Kind{budget.Requests, budget.Streams} {
		h := memory.Hold(kind, budget.Client{Name: "other"})
		h.Force(memory.Limit())
	}
	large := strings.Repeat("A", 16<<10)

	for path, body := range map[string]string{"/v3/kv/put": `{"key":"` + large + `"}`, "/v3/watch": "{}"} {
		if code, out := f.post(t, web, path, body); !strings.Contains(out, refused) {
			t.Errorf("%s: %d %s", path, code, out)
		}
	}

	_, err := pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{Key: []byte(large)})
	if err == nil || !strings.Contains(err.Error(), refused) {
		t.Errorf("grpc-go: %v", err)
	}

	// A gRPC message: the compression flag, the length and the payload.
	message := string(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(large)))) + large
	resp := f.do(t, web, pb.KV_Put_FullMethodName, strings.NewReader(message), "Content-Type: application/grpc")
	_, _ = io.Copy(io.Discard, resp.Body)
	must(t, resp.Body.Close())
	if !strings.Contains(resp.Trailer.Get("Grpc-Message"), refused) {
		t.Errorf("gRPC through net/http: %v", resp.Trailer)
	}

	// Small requests are still served.
	if code, out := f.post(t, web, "/v3/kv/put", `{"key":"Zm9v"}`); code != http.StatusOK {
		t.Errorf("a small put: %d %s", code, out)
	}
	_, err = pb.NewMaintenanceClient(conn).Status(t.Context(), &pb.StatusRequest{})
	must(t, err)

	_, out, _ := get(t, http.MethodGet, f.metrics[0].Host, "/metrics")
	for _, want := range []string{`{resource="memory"} 3`, `{resource="streams"} 1`} {
		if !strings.Contains(out, "conclave_refusals_total"+want) {
			t.Errorf("the metrics lack %s", want)
		}
	}
}
