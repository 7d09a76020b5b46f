package raftstore

import (
	"math"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// Members of other versions read and write confirmations with package proto.
func TestConfirmation_isTheMessage(t *testing.T) {
	for _, term := range []uint64{0, 1, 127, 128, math.MaxUint64} {
		var read conclavepb.Confirm
		if err := proto.Unmarshal(encodeConfirm(term), &read); err != nil || read.GetTerm() != term {
			t.Errorf("term %d is read as %d, %v", term, read.GetTerm(), err)
		}
		written, err := proto.Marshal(&conclavepb.Confirm{Term: term})
		if err != nil {
			t.Fatal(err)
		}
		withNewField := append([]byte{2 << 3, 1}, written...)
		if !confirmsTerm(written, term) || !confirmsTerm(withNewField, term) || confirmsTerm(written, term+1) {
			t.Errorf("term %d: %x is not taken for this term alone", term, written)
		}
	}
}
