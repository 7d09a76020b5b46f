package audit

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
)

// maxLine bounds the lines that are read, in bytes. A Log writes no longer ones.
const maxLine = 1 << 20

// maxProblems bounds the problems that a Verifier reports. The first one matters most.
const maxProblems = 20

// truncatedLine is the problem with a line that has no end.
const truncatedLine = "the line is truncated and is not a valid record"

// Problem is a place where the records differ from what was written.
type Problem struct {
	File string
	Line int // from 1; 0 means the end of all files
	What string
}

// String returns the problem as one line.
func (p Problem) String() string {
	if p.Line == 0 {
		return p.File + ": " + p.What
	}
	return p.File + ":" + strconv.Itoa(p.Line) + ": " + p.What
}

// Verifier reads the files of one member's log, the oldest first, and finds what was
// changed in them. It is for one goroutine. Each file must be read once.
type Verifier struct {
	// Anchors returns the anchors that the cluster has stored of a member, whose id is in
	// hexadecimal. It is called once for each member. If it is nil, records are not compared
	// with anchors.
	Anchors func(member string) ([]Head, error)
	// Problems are those found so far, at most 20.
	Problems []Problem
	// Notes are irregularities that do not indicate tampering.
	Notes []Problem

	records   uint64
	first     uint64            // number of the first record
	last      link              // the newest record; Seq 0: none yet
	known     map[anchor]Hash   // the anchors stored in the cluster
	newest    map[string]uint64 // newest anchor of each member whose anchors are loaded
	seen      map[string]uint64 // newest record here, by member
	covered   uint64            // the newest record that an anchor confirmed
	truncated *Problem          // an invalid line, held back until the next line shows whether a crash explains it
	file      string
	line      int
}

type anchor struct {
	member string
	seq    uint64
}

// loadAnchors gets the anchors of a member, at its first record.
func (v *Verifier) loadAnchors(member string) error {
	if _, loaded := v.newest[member]; loaded || v.Anchors == nil {
		return nil
	}

	heads, err := v.Anchors(member)
	if err != nil {
		return err
	}

	if v.known == nil {
		v.known = make(map[anchor]Hash)
		v.newest = make(map[string]uint64)
		v.seen = make(map[string]uint64)
	}

	v.newest[member] = 0
	for _, h := range heads {
		v.known[anchor{member, h.Seq}] = h.Hash
		v.newest[member] = max(v.newest[member], h.Seq)
	}
	return nil
}

// Read checks the next file. It returns an error only if reading or Anchors fails. Problems lists
// the faults of the records.
func (v *Verifier) Read(name string, r io.Reader) error {
	v.file = name
	v.line = 0
	lines := bufio.NewReaderSize(r, 64<<10)
	for {
		line, complete, err := readLine(lines)
		if err != nil && !errors.Is(err, io.EOF) {
			return fmt.Errorf("read %s: %w", name, err)
		}
		if err != nil && len(line) == 0 {
			return nil
		}
		v.line++
		if err := v.check(line, complete); err != nil {
			return err
		}
	}
}

// readLine returns the next line without its newline. whole is false if there is no newline, or
// if the line is too long: then it returns only the beginning.
func readLine(r *bufio.Reader) (line []byte, whole bool, err error) {
	for {
		part, err := r.ReadSlice('\n')
		line = append(line, part[:min(len(part), maxLine-len(line))]...)
		if errors.Is(err, bufio.ErrBufferFull) {
			continue
		}
		if err != nil {
			return line, false, err
		}
		if len(line) == maxLine {
			return line, false, nil
		}
		return line[:len(line)-1], true, nil
	}
}

func (v *Verifier) problem(format string, args ...any) {
	if len(v.Problems) < maxProblems {
		v.Problems = append(v.Problems, Problem{v.file, v.line, fmt.Sprintf(format, args...)})
	}
}

// check checks one line. It returns only errors of Anchors.
func (v *Verifier) check(line []byte, complete bool) error {
	l := link{}
	ok := false
	if complete {
		l, ok = parseLine(line)
	}
	if !ok {
		v.reportTruncated()
		description := "not a valid record: the line was edited or inserted"
		if !complete {
			description = truncatedLine
		}
		v.truncated = &Problem{v.file, v.line, description}
		return nil
	}

	// A crash can leave an incomplete line. The next record is then a start, and continues the chain.
	cleanRestart := l.Event == eventStart && l.hashValid && v.follows(l)
	if v.truncated != nil && cleanRestart {
		v.Notes = append(v.Notes, Problem{v.truncated.File, v.truncated.Line, "the line is truncated, as after a crash or on a full disk; the chain continues after it"})
		v.truncated = nil
	}
	v.reportTruncated()

	if err := v.loadAnchors(l.Member); err != nil {
		return err
	}

	v.records++
	v.compare(l)
	v.noteGap(l)
	v.last = l
	if v.seen != nil {
		v.seen[l.Member] = max(v.seen[l.Member], l.Seq)
	}
	return nil
}

// noteGap notes an event by which the member reports requests that it could not record.
func (v *Verifier) noteGap(l link) {
	switch {
	case l.Event == eventStart && l.Late != nil:
		v.Notes = append(v.Notes, Problem{v.file, v.line, "the member ran without this log before this start, so requests may be unrecorded"})
	case l.Event == eventDropped:
		count, _ := strconv.ParseUint(string(l.Records), 10, 64)
		v.Notes = append(v.Notes, Problem{v.file, v.line, fmt.Sprintf("the member dropped records that it could not write: %d in total", count)})
	}
}

// reportTruncated reports a cut line as a problem, if no crash explains it.
func (v *Verifier) reportTruncated() {
	if v.truncated != nil && len(v.Problems) < maxProblems {
		v.Problems = append(v.Problems, *v.truncated)
	}
	v.truncated = nil
}

func (v *Verifier) follows(l link) bool {
	return v.last.Seq == 0 || (l.Seq == v.last.Seq+1 && l.prev == v.last.hash)
}

// compare compares a record with the one before it, and with its anchor.
func (v *Verifier) compare(l link) {
	switch {
	case v.last.Seq == 0:
		v.first = l.Seq
		if l.Seq == 1 && l.prev != (Hash{}) {
			v.problem("record 1 is not the first of its chain")
		}
	case v.follows(l):
	case l.Seq > v.last.Seq+2:
		v.problem("records %d to %d are missing before record %d", v.last.Seq+1, l.Seq-1, l.Seq)
	case l.Seq == v.last.Seq+2:
		v.problem("record %d is missing before record %d", l.Seq-1, l.Seq)
	case l.Seq <= v.last.Seq:
		v.problem("record %d comes after record %d: it was moved or repeated, or the files are not ordered oldest first", l.Seq, v.last.Seq)
	default:
		v.problem("record %d does not follow from record %d, which was edited", l.Seq, v.last.Seq)
	}

	if !l.hashValid {
		v.problem("record %d was edited: hash mismatch", l.Seq)
		return
	}

	if hash, known := v.known[anchor{l.Member, l.Seq}]; known {
		if hash != l.hash {
			v.problem("record %d does not match its anchor in the cluster: all records up to here may have been rewritten", l.Seq)
			return
		}
		v.covered = l.Seq
	}
}

// Summary says what a Verifier has read.
type Summary struct {
	Records     uint64
	First, Last uint64 // numbers of records, 0 for none
	Anchored    uint64 // number of the newest record that an anchor confirms, 0 for none
}

// End checks how the files end. It must be called after the last Read.
func (v *Verifier) End() Summary {
	if c := v.truncated; c != nil {
		v.truncated = nil
		if v.last.Seq > 0 && c.What == truncatedLine {
			v.Notes = append(v.Notes, Problem{c.File, c.Line, "the last line is truncated, as after a crash or during a write"})
		} else {
			v.Problems = append(v.Problems, *c)
		}
	}

	v.line = 0
	for _, member := range slices.Sorted(maps.Keys(v.newest)) {
		if newest, last := v.newest[member], v.seen[member]; newest > last {
			v.problem("the log is truncated: the cluster has an anchor for record %d of member %s, but the last record here is %d", newest, member, last)
		}
	}

	if v.records == 0 {
		v.problem("no records found")
	} else if v.Anchors != nil && v.covered == 0 {
		v.problem("no record matches an anchor: the records were rewritten, are too old, are not anchored yet, " +
			"or belong to another cluster, such as the one before a restore or recovery")
	}
	return Summary{Records: v.records, First: v.first, Last: v.last.Seq, Anchored: v.covered}
}
