package proposal

import (
	"bytes"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// decodeForward agrees with protobuf.
func FuzzDecodeForward(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	f.Add(append(appendForward(nil, forward{term: 3, batch: 1 << 40, checkedAt: 9}, 5), "entry"...))
	f.Add([]byte("\x1a\x01x\x08\x01\x78\x01")) // another order, and an unknown field
	f.Fuzz(func(t *testing.T, msg []byte) {
		var want conclavepb.Forward
		got, err := decodeForward(msg)
		if errWant := proto.Unmarshal(msg, &want); (err == nil) != (errWant == nil) {
			t.Fatalf("got %v, want %v", err, errWant)
		}
		sameNumbers := got.term == want.GetTerm() && got.batch == want.GetBatch() && got.checkedAt == want.GetCheckedAt()
		if err == nil && (!sameNumbers || !bytes.Equal(got.entry, want.GetPayload())) {
			t.Errorf("got %+v, want %v", got, &want)
		}
	})
}
