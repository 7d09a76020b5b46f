package repair

import (
	"fmt"
	"slices"
)

// An action is the next step for one value.
type action int

const (
	retryLater  action = iota
	restore            // overwrite the record with an intact copy
	setAside           // replace the damaged value with the placeholder Missing
	declareLost        // propose the log entry that makes it Lost
)

// decide returns the next step for a value that this member could not read. own is what it finds
// when it reads again, also from its memory. others has the state on every other member, learners
// included.
func decide(own State, others []State) action {
	switch {
	case own == Unknown, own == Lost:
		return retryLater
	case own == Intact, slices.Contains(others, Intact):
		return restore
	case own == Damaged:
		return setAside
	case slices.ContainsFunc(others, func(s State) bool { return s != Missing && s != Lost }):
		return retryLater
	}
	return declareLost
}

// A plan has the next steps for several values.
type plan struct {
	restore        map[Rev][]byte
	sources        []string // of restore
	setAside, lose []Rev
}

// newPlan decides on each of revs. The first answer is this member's own. peers are all other
// members, including those without an answer.
func newPlan(revs []Rev, answers []PeerResponse, peers []uint64) plan {
	p := plan{restore: map[Rev][]byte{}}
	for i, rev := range revs {
		others := make([]State, len(peers))
		for _, a := range answers[1:] {
			others[slices.Index(peers, a.Peer)] = a.Copies[i].State
		}

		switch decide(answers[0].Copies[i].State, others) {
		case restore:
			from := slices.IndexFunc(answers, func(a PeerResponse) bool { return a.Copies[i].State == Intact })
			p.restore[rev] = answers[from].Copies[i].Record
			source := "this member's memory"
			if from > 0 {
				source = fmt.Sprintf("member %x", answers[from].Peer)
			}
			p.sources = append(p.sources, source)
		case setAside:
			p.setAside = append(p.setAside, rev)
		case declareLost:
			p.lose = append(p.lose, rev)
		case retryLater:
		}
	}

	return p
}
