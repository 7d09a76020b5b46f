package wal

import (
	"fmt"
	"maps"
	"math/rand/v2"

	"github.com/hashicorp/raft"
)

// naiveLog is a reference model of a log, kept in a map.
type naiveLog struct {
	entries            map[uint64]*raft.Log
	first, last, start uint64 // first is 0 when there are no entries
	vote               string
	term               uint64
}

func newNaiveLog() *naiveLog { return &naiveLog{entries: map[uint64]*raft.Log{}, term: 1} }

func (n *naiveLog) clone() *naiveLog {
	c := *n
	c.entries = maps.Clone(n.entries)
	return &c
}

func (n *naiveLog) StoreLogs(logs []*raft.Log) error {
	if n.first == 0 {
		n.first = logs[0].Index
	}
	for _, l := range logs {
		n.entries[l.Index] = l
		n.last = l.Index
	}
	return nil
}

func (n *naiveLog) DeleteRange(lo, hi uint64) error {
	switch {
	case lo == n.first && hi == n.last:
		return n.Reset(n.first - 1)
	case lo == n.first:
		n.first = hi + 1
	default:
		n.last = lo - 1
	}
	return nil
}

func (n *naiveLog) Reset(after uint64) error {
	n.first = 0
	n.last = after
	n.start = after
	return nil
}

func (n *naiveLog) Set(_, value []byte) error {
	n.vote = string(value)
	return nil
}

func (n *naiveLog) Get([]byte) ([]byte, error) { return []byte(n.vote), nil }

func (n *naiveLog) GetLog(index uint64, l *raft.Log) error {
	*l = *n.entries[index]
	return nil
}

func (n *naiveLog) Span() (first, last uint64, bytes int64) {
	if n.first == 0 {
		return 0, 0, 0
	}
	return n.first, n.last, 0
}

func (n *naiveLog) Start() uint64 { return n.start }

// randomOp returns a random operation that raft might perform next on this log, as its name and three numbers.
func (n *naiveLog) randomOp(rng *rand.Rand) string {
	randomIndex := func() uint64 { return n.first + rng.Uint64N(n.last-n.first+1) }
	switch choice := rng.IntN(10); {
	case n.first > 0 && choice == 0: // a conflict
		n.term++
		return fmt.Sprintln("remove", randomIndex(), n.last, 0)
	case n.first > 0 && choice == 1: // a truncation
		return fmt.Sprintln("remove", n.first, randomIndex(), 0)
	case n.first > 0 && choice == 2 && rng.IntN(3) == 0: // an install
		return fmt.Sprintln("reset", randomIndex()+rng.Uint64N(10), 0, 0)
	case choice == 3:
		return fmt.Sprintln("vote", rng.IntN(100), 0, 0)
	default:
		return fmt.Sprintln("store", n.last+1, n.last+1+rng.Uint64N(6), n.term)
	}
}
