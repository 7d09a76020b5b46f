package pruned

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/internal/storage/digest"
	"github.com/conclave-kv/conclave/internal/testkit/testfuzz"
)

// churn returns one step of deletions, under a short prefix and under the even ones of 40 long prefixes.
func churn(rng *rand.Rand, revision int64) (deletions []Deletion) {
	for range 256 {
		deletions = append(deletions,
			Deletion{fmt.Appendf(nil, "/e/%x", rng.Uint64()), revision},
			Deletion{fmt.Appendf(nil, "/registry/services/%02d/%x", 2*rng.IntN(20), rng.Uint64()), revision})
	}
	return deletions
}

func TestSummary_churnSparesQuietPrefixes(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	s := New(1).With([]Deletion{{[]byte("/registry/services/07/old"), 2}})
	for step := range int64(200) {
		s = s.With(churn(rng, 3+step))
	}

	if len(s.spans) > maxSpans {
		t.Errorf("the summary has %d spans", len(s.spans))
	}
	for i := range 40 {
		name := fmt.Sprintf("/registry/services/%02d", i)
		if got, quiet := s.Excludes(name+"/", name+"0", 3), i%2 == 1; got != quiet {
			t.Errorf("%s: Excludes is %t", name, got)
		}
	}
}

func BenchmarkSummary_step(b *testing.B) {
	rng := rand.New(rand.NewPCG(1, 1))
	s := New(1).With(churn(rng, 2)).With(churn(rng, 3))
	step := churn(rng, 4)
	for b.Loop() {
		s.With(step).Encode()
	}
}

func FuzzDecode(tf *testing.F) {
	f := testfuzz.New(tf, 300)
	seed := New(3).With([]Deletion{{[]byte("a"), 4}, {[]byte("b"), 300}}).Encode()
	f.Add(seed[:len(seed)-sumBytes])
	f.Fuzz(func(t *testing.T, body []byte) {
		record := binary.BigEndian.AppendUint64(slices.Clone(body), digest.Hash(Key, body))
		s, ok := Decode(record)
		if !ok {
			return
		}
		if decoded, _ := Decode(s.Encode()); !reflect.DeepEqual(s, decoded) {
			t.Errorf("%v became %v", s, decoded)
		}

		record[len(body)/2] ^= 1
		if _, ok := Decode(record); ok {
			t.Error("a damaged record was accepted")
		}
	})
}
