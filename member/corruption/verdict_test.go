package corruption

import (
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/kv"
)

// A member is damaged when its hash differs from the one that a majority of all voters share.
func TestJudge_majorityOnly(t *testing.T) {
	voter := func(member uint64, sum uint32) Hashed {
		return Hashed{Member: member, Voter: true, Hash: kv.Hash{Sum: sum, CompactRev: 5}}
	}
	learner := func(member uint64, sum uint32) Hashed {
		h := voter(member, sum)
		h.Voter = false
		return h
	}
	verified := func(member uint64, sum uint32) Hashed {
		h := voter(member, sum)
		h.Verified = true
		return h
	}
	unreachable := func(member uint64) Hashed { return Hashed{Member: member, Voter: true, Err: ErrUnreachable} }
	behind := func(member uint64) Hashed {
		return Hashed{Member: member, Voter: true, Hash: kv.Hash{Sum: 99, CompactRev: 4}}
	}

	for name, c := range map[string]struct {
		all      []Hashed
		damaged  []uint64
		split    bool
		complete bool
	}{
		"equal":                      {[]Hashed{voter(1, 7), voter(2, 7), voter(3, 7)}, nil, false, true},
		"one of three":               {[]Hashed{voter(1, 7), voter(2, 8), voter(3, 7)}, []uint64{2}, false, true},
		"the first of three":         {[]Hashed{voter(1, 8), voter(2, 7), voter(3, 7)}, []uint64{1}, false, true},
		"one against one":            {[]Hashed{voter(1, 7), voter(2, 8)}, nil, true, true},
		"one against one, one off":   {[]Hashed{voter(1, 7), voter(2, 8), unreachable(3)}, nil, true, false},
		"two of three, one off":      {[]Hashed{voter(1, 7), voter(2, 7), unreachable(3)}, nil, false, false},
		"two of five, three off":     {[]Hashed{voter(1, 7), voter(2, 7), unreachable(3), unreachable(4), voter(5, 8)}, nil, true, false},
		"three of five":              {[]Hashed{voter(1, 8), voter(2, 7), voter(3, 9), voter(4, 7), voter(5, 7)}, []uint64{1, 3}, false, true},
		"three ways":                 {[]Hashed{voter(1, 7), voter(2, 8), voter(3, 9)}, nil, true, true},
		"compacted less":             {[]Hashed{voter(1, 7), voter(2, 7), behind(3)}, nil, false, false},
		"a learner":                  {[]Hashed{voter(1, 7), learner(2, 8)}, []uint64{2}, false, true},
		"learners have no say":       {[]Hashed{voter(1, 7), voter(2, 9), learner(3, 7), learner(4, 7)}, nil, true, true},
		"evidence against two":       {[]Hashed{verified(1, 7), voter(2, 8), voter(3, 8)}, []uint64{2, 3}, false, true},
		"evidence, one off":          {[]Hashed{voter(1, 8), verified(2, 7), unreachable(3)}, []uint64{1}, false, false},
		"no evidence breaks a tie":   {[]Hashed{verified(1, 7), verified(2, 8), voter(3, 8)}, nil, true, true},
		"a majority of evidence":     {[]Hashed{verified(1, 7), verified(2, 8), verified(3, 8)}, []uint64{1}, false, true},
		"alone":                      {[]Hashed{voter(1, 7)}, nil, false, true},
		"two voters, both disagreed": {[]Hashed{voter(1, 7), voter(2, 7), learner(3, 8), learner(4, 9)}, []uint64{3, 4}, false, true},
	} {
		v := judge(c.all, 5)
		if !slices.Equal(v.damaged, c.damaged) || v.split != c.split || v.complete != c.complete {
			t.Errorf("%s: %+v", name, v)
		}
	}
}
