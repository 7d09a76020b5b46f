package wal

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"strings"

	"github.com/hashicorp/raft"
)

// player is a log that plays scripts: ours, a map in memory, or the released one, in
// whose package this file is compiled too; see released_test.go.
type player interface {
	StoreLogs(logs []*raft.Log) error
	DeleteRange(lo, hi uint64) error
	Reset(after uint64) error
	Set(key, value []byte) error
	Get(key []byte) ([]byte, error)
	GetLog(index uint64, l *raft.Log) error
	Span() (first, last uint64, bytes int64)
	Start() uint64
}

// play does what the lines of a script say, and returns what the log holds then.
func play(s player, script string) (string, error) {
	for line := range strings.Lines(script) {
		var verb string
		var a, b, term uint64
		if n, err := fmt.Sscan(line, &verb, &a, &b, &term); n != 4 {
			return "", fmt.Errorf("line %q: %w", line, err)
		}

		var err error
		switch verb {
		case "store":
			err = s.StoreLogs(scripted(a, b, term))
		case "remove":
			err = s.DeleteRange(a, b)
		case "reset":
			err = s.Reset(a)
		case "vote":
			err = s.Set([]byte("LastVoteCand"), fmt.Append(nil, a))
		}
		if err != nil {
			return "", fmt.Errorf("%s: %w", line, err)
		}
	}

	vote, err := s.Get([]byte("LastVoteCand"))
	if err != nil {
		return "", err
	}

	var out strings.Builder
	fmt.Fprintf(&out, "voted for %s\n", vote)
	first, last, _ := s.Span()
	if first == 0 { // the mark matters only for an empty log
		fmt.Fprintf(&out, "empty after %d\n", s.Start())
	}

	for index := max(first, 1); index <= last; index++ {
		var l raft.Log
		if err := s.GetLog(index, &l); err != nil {
			return "", fmt.Errorf("entry %d: %w", index, err)
		}
		fmt.Fprintf(&out, "%d of term %d: %08x\n", l.Index, l.Term, crc32.ChecksumIEEE(l.Data))
	}
	return out.String(), nil
}

// scripted makes the entries from first to last of a term, which are always the same.
func scripted(first, last, term uint64) (logs []*raft.Log) {
	for index := first; index <= last; index++ {
		rng := rand.New(rand.NewPCG(index, term))
		l := &raft.Log{Index: index, Term: term, Data: make([]byte, rng.IntN(900))}
		for i := range l.Data {
			l.Data[i] = 1 + byte(rng.IntN(255))
		}
		logs = append(logs, l)
	}
	return logs
}
