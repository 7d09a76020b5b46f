package corruption

import (
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/kv"
)

// A member is damaged when its hash differs from the one that a majority of all voters share.
func TestJudge_majorityOnly(t *testing.T) {
	ok := func(member uint64, sum uint32) Hashed {
		return Hashed{Member: member, Voter: true, Hash: kv.Hash{Sum: sum, CompactRev: 5}}
	}
	learner := func(member uint64, sum uint32) Hashed {
		h := ok(member, sum)
		h.Voter = false
		return h
	}
	verified := func(member uint64, sum uint32) Hashed {
		h := ok(member, sum)
		h.Verified = true
		return h
	}
	silent := func(member uint64) Hashed { return Hashed{Member: member, Voter: true, Err: ErrUnreachable} }
	behind := func(member uint64) Hashed {
		return Hashed{Member: member, Voter: true, Hash: kv.Hash{Sum: 99, CompactRev: 4}}
	}

	for name, c := range map[string]struct {
		all      []Hashed
		damaged  []uint64
		split    bool
		complete bool
	}{
		"equal":                      {[]Hashed{ok(1, 7), ok(2, 7), ok(3, 7)}, nil, false, true},
		"one of three":               {[]Hashed{ok(1, 7), ok(2, 8), ok(3, 7)}, []uint64{2}, false, true},
		"the first of three":         {[]Hashed{ok(1, 8), ok(2, 7), ok(3, 7)}, []uint64{1}, false, true},
		"one against one":            {[]Hashed{ok(1, 7), ok(2, 8)}, nil, true, true},
		"one against one, one off":   {[]Hashed{ok(1, 7), ok(2, 8), silent(3)}, nil, true, false},
		"two of three, one off":      {[]Hashed{ok(1, 7), ok(2, 7), silent(3)}, nil, false, false},
		"two of five, three off":     {[]Hashed{ok(1, 7), ok(2, 7), silent(3), silent(4), ok(5, 8)}, nil, true, false},
		"three of five":              {[]Hashed{ok(1, 8), ok(2, 7), ok(3, 9), ok(4, 7), ok(5, 7)}, []uint64{1, 3}, false, true},
		"three ways":                 {[]Hashed{ok(1, 7), ok(2, 8), ok(3, 9)}, nil, true, true},
		"compacted less":             {[]Hashed{ok(1, 7), ok(2, 7), behind(3)}, nil, false, false},
		"a learner":                  {[]Hashed{ok(1, 7), learner(2, 8)}, []uint64{2}, false, true},
		"learners have no say":       {[]Hashed{ok(1, 7), ok(2, 9), learner(3, 7), learner(4, 7)}, nil, true, true},
		"evidence against two":       {[]Hashed{verified(1, 7), ok(2, 8), ok(3, 8)}, []uint64{2, 3}, false, true},
		"evidence, one off":          {[]Hashed{ok(1, 8), verified(2, 7), silent(3)}, []uint64{1}, false, false},
		"no evidence breaks a tie":   {[]Hashed{verified(1, 7), verified(2, 8), ok(3, 8)}, nil, true, true},
		"a majority of evidence":     {[]Hashed{verified(1, 7), verified(2, 8), verified(3, 8)}, []uint64{1}, false, true},
		"alone":                      {[]Hashed{ok(1, 7)}, nil, false, true},
		"two voters, both disagreed": {[]Hashed{ok(1, 7), ok(2, 7), learner(3, 8), learner(4, 9)}, []uint64{3, 4}, false, true},
	} {
		v := judge(c.all, 5)
		if !slices.Equal(v.damaged, c.damaged) || v.split != c.split || v.complete != c.complete {
			t.Errorf("%s: %+v", name, v)
		}
	}
}
