package repair

import (
	"context"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
	"github.com/conclave-kv/conclave/mesh"
)

// stubMesh is a mesh in which all peers respond alike.
type stubMesh struct{ handle mesh.Handler }

func (m *stubMesh) Handle(_ mesh.Kind, h mesh.Handler) { m.handle = h }

func (m *stubMesh) Call(ctx context.Context, peer uint64, _ mesh.Kind, payload []byte) ([]byte, error) {
	return m.handle(ctx, peer, payload)
}

// copyTable is a Reader.
type copyTable map[Rev]Copy

func (c copyTable) ReadValue(r Rev) Copy { return c[r] }
func (copyTable) Healthy() bool          { return true }

var (
	fuzzRevs   = []Rev{{"1", "a"}, {"2", "b"}, {"3", "c"}}
	fuzzCopies = copyTable{fuzzRevs[0]: {Intact, []byte("first record")}, fuzzRevs[1]: {State: Missing}, fuzzRevs[2]: {Intact, []byte("third record")}}
)

// fuzzPeer returns a peer that serves fuzzCopies, and a request for them.
func fuzzPeer(t testing.TB) (*stubMesh, []byte) {
	m := &stubMesh{}
	Serve(m, fuzzCopies, func() bool { return false })
	request, err := proto.Marshal(toProto(fuzzRevs))
	if err != nil {
		t.Fatal(err)
	}
	return m, request
}

// A request is rejected, or each of its revisions gets its own copy.
func FuzzServe_request(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	m, good := fuzzPeer(f)
	f.Add(good)

	f.Fuzz(func(t *testing.T, request []byte) {
		var req conclavepb.ValueRevisions
		raw, err := m.Call(t.Context(), 1, kindValues, request)
		if (err == nil) != (proto.Unmarshal(request, &req) == nil) {
			t.Fatalf("error %v", err)
		}
		if err != nil {
			return
		}

		var resp conclavepb.ValueCopies
		if err := proto.Unmarshal(raw, &resp); err != nil || len(resp.GetCopies()) != len(req.GetRevisions()) {
			t.Fatalf("response %v, error %v", &resp, err)
		}
		for i, rev := range req.GetRevisions() {
			got, want := resp.GetCopies()[i], fuzzCopies[Rev{string(rev.GetId()), string(rev.GetKey())}]
			if State(got.GetState()) != want.State || string(got.GetRecord()) != string(want.Record) {
				t.Errorf("%v: got %v, want %v", rev, got, want)
			}
		}
	})
}

// Whatever a peer responds, there is one copy for each revision, and no damaged record among them.
func FuzzAsk_response(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	m, request := fuzzPeer(f)
	good, err := m.Call(f.Context(), 1, kindValues, request)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)

	f.Fuzz(func(t *testing.T, response []byte) {
		peer := &stubMesh{func(context.Context, uint64, []byte) ([]byte, error) { return response, nil }}
		a := FetchCopies(t.Context(), peer, []uint64{1}, fuzzRevs)[0]
		if len(a.Copies) != len(fuzzRevs) || (a.Err != nil && (a.Healthy || string(response) == string(good))) {
			t.Fatalf("answer %+v", a)
		}

		for _, c := range a.Copies {
			knownDespiteError := a.Err != nil && c.State != Unknown
			if r := string(c.Record); (r != "" && r != "first record" && r != "third record") || knownDespiteError {
				t.Errorf("copy %+v, error %v", c, a.Err)
			}
		}
	})
}
