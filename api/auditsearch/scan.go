package auditsearch

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/api/methods"
	"github.com/conclave-kv/conclave/audit"
)

const (
	// A scan ends when it has read scanBytes, found pageBytes, or run for scanTime.
	scanBytes = 8 << 20
	pageBytes = 1 << 20
	scanTime  = 500 * time.Millisecond
	// flushTimeout bounds the wait for queued records.
	flushTimeout = time.Second
	// clockSlack is how far a scan reads beyond the start of the query, in case the clock was set back.
	clockSlack = 10 * time.Minute
	// queuedRecords is how many more records it reads. After a stall, the log writes up to that many old records
	// behind the event that reports the dropped ones.
	queuedRecords = 16 << 10
	// scanAttempts bounds how often a scan is repeated because the files were rotated meanwhile.
	scanAttempts = 3
)

// position is the progress of a search in one member's log. The zero position is its newest end.
// The JSON of position, hit and page is part of the peer protocol.
type position struct {
	File   uint64 // a logFile's id
	Offset int64
	// Seq and Time are those of the record that was read last, and AtStart is set if that was a start event.
	Seq     uint64
	Time    time.Time
	AtStart bool `json:",omitempty"`
	// Late is set if the member ran without the log before that start event.
	Late bool `json:",omitempty"`
	// RunEnd is the end of the run of the member that is being read, while the level of that run is unknown.
	RunEnd time.Time `json:",omitzero"`
	// Older counts the consecutive records that are older than the query.
	Older int `json:",omitempty"`
	// Skipped is set if a file was skipped since the last record.
	Skipped bool  `json:",omitempty"`
	Gaps    []gap `json:",omitempty"`
	Done    bool  `json:",omitempty"`
}

// abandoned returns the position of a search that cannot continue.
func (p position) abandoned(reason, detail string) position {
	p.Gaps = withGap(p.Gaps, gap{Reason: reason, To: p.Time, Detail: detail})
	p.Done = true
	return p
}

// hit is a matching record.
type hit struct {
	finding
	Time   time.Time
	Line   string
	Resume position // from which it is found again
}

// page is the result of one scan.
type page struct {
	Hits []hit
	End  position
	// ChecksReads is always set. Without it, version 0.8.0 assumes that the member does not report unlogged reads.
	ChecksReads bool `json:",omitempty"`
}

// addGap adds a gap to each position from which the search can continue.
func (p *page) addGap(g gap) {
	p.End.Gaps = withGap(p.End.Gaps, g)
	for i := range p.Hits {
		p.Hits[i].Resume.Gaps = withGap(p.Hits[i].Resume.Gaps, g)
	}
}

// scanLog returns the next matches of the local log.
func scanLog(ctx context.Context, log *audit.Log, q query, from position) page {
	names, err := log.Files()
	if errors.Is(err, audit.ErrNoFile) {
		return page{End: from.abandoned(gapNoLog, "")}
	}
	if from.File == 0 {
		from = newestPosition(ctx, log, q)
	}

	for range scanAttempts {
		if err != nil {
			return page{End: from.abandoned(gapUnreadable, err.Error())}
		}
		s := scanner{query: q, forReads: q.isForReads(), pos: from, seeking: from.File != 0, deadline: time.Now().Add(scanTime)}
		s.readFiles(names)

		// Scan again only if something was missing and the files were rotated meanwhile.
		scanned := names
		names, err = log.Files()
		if !s.lostTrack || slices.Equal(names, scanned) {
			return page{Hits: s.hits, End: s.pos}
		}
	}
	return page{End: from.abandoned(gapUnreadable, "they are rotated too quickly")}
}

// newestPosition waits for the queued records, and returns the position after them.
func newestPosition(ctx context.Context, log *audit.Log, q query) position {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	head, err := log.Flush(ctx)

	p := position{Seq: head.Seq + 1, Time: time.Now()}
	if err != nil {
		p.Gaps = withGap(p.Gaps, gap{Reason: gapUnwritten})
	}
	if !log.Records(audit.Writes) && q.Decision != audit.RefusedRight {
		p.Gaps = withGap(p.Gaps, gap{Reason: gapLevel})
	}

	switch {
	case log.Records(audit.All), !q.isForReads():
	case q.covers(p.Time, p.Time):
		p.Gaps = withGap(p.Gaps, gap{Reason: gapReads})
	default: // the start event will show whether the query includes this run
		p.RunEnd = p.Time
	}
	return p
}

// scanner reads one page.
type scanner struct {
	query     query
	forReads  bool // see query.isForReads
	pos       position
	hits      []hit
	seeking   bool // the file of the position has not been found yet
	lostTrack bool // records or files are missing, possibly because of a rotation

	read, found int // bytes
	deadline    time.Time
}

func (s *scanner) full() bool {
	enoughFound := len(s.hits) >= s.query.Limit || s.found >= pageBytes
	outOfTime := s.read >= blockBytes && time.Now().After(s.deadline)
	return enoughFound || outOfTime || s.read >= scanBytes
}

func (s *scanner) readFiles(names []string) {
	for i, name := range names {
		plain, compressed := strings.CutSuffix(name, ".gz")
		if compressed && i > 0 {
			if !slices.Contains(names, plain) { // both exist for a moment
				s.skipFile(gapCompressed, "the newest is "+filepath.Base(name))
			}
			continue
		}

		paused, err := s.readFile(name)
		if err != nil {
			s.lostTrack = true
			s.skipFile(gapUnreadable, err.Error())
		}
		if paused || s.pos.Done {
			return
		}
	}

	if s.seeking {
		s.lostTrack = true
		s.pos = s.pos.abandoned(gapUnreadable, "a file was compressed or deleted during the search")
		return
	}
	s.checkSequence(0, time.Time{})
	s.checkLate(time.Time{})
	s.pos.Done = true
}

func (s *scanner) skipFile(reason, detail string) {
	if !s.seeking {
		s.recordLoss(gap{Reason: reason, To: s.pos.Time, Detail: detail})
		s.pos.Skipped = true
	}
}

// readFile reads a file until it ends, or the page is full.
func (s *scanner) readFile(name string) (paused bool, err error) {
	f, err := openLogFile(name)
	if err != nil {
		return false, err
	}
	defer f.Close() //nolint:errcheck // it was only read

	if s.seeking {
		if f.id != s.pos.File {
			return false, nil
		}
		f.start = min(f.start, s.pos.Offset)
		s.seeking = false
	}

	for f.offset() > 0 && !s.pos.Done {
		s.pos.File, s.pos.Offset = f.id, f.offset()
		if s.full() {
			return true, nil
		}

		line, err := f.previousLine()
		if err != nil {
			return false, err
		}
		s.read += len(line) + 1
		s.readLine(line)
	}
	return false, nil
}

func (s *scanner) readLine(line []byte) {
	var r record
	if json.Unmarshal(line, &r) != nil || r.Seq == 0 {
		return // a damaged record shows up as a gap in the sequence numbers
	}

	resume := s.pos
	s.advance(&r)
	f, matches := s.query.match(&r)
	if !matches {
		return
	}

	at := r.responded()
	if f.truncated {
		s.addGap(gap{Reason: gapTruncated, From: at, To: at, Records: 1})
	}
	s.hits = append(s.hits, hit{finding: f, Time: at, Line: strings.ToValidUTF8(string(line), "\ufffd"), Resume: resume})
	s.found += len(line)
}

// advance moves the position over a record, and notes the gaps that the record reveals.
func (s *scanner) advance(r *record) {
	at := r.responded()
	if r.automatic() {
		at = s.pos.Time
	}

	s.checkSequence(r.Seq, at)
	s.checkLate(r.responded())
	precedesStart := s.pos.AtStart && r.Seq+1 == s.pos.Seq
	if precedesStart && r.Event != "stop" {
		s.addGap(gap{Reason: gapCrash, From: at, To: s.pos.Time})
	}

	switch {
	case r.Event == "start":
		s.readStart(r)
	case r.Event == "dropped":
		s.recordDropped(r)
	case s.provesLevel(r):
		s.pos.RunEnd = time.Time{}
	}

	s.pos.Seq = r.Seq
	s.pos.Time = at
	s.pos.AtStart = r.Event == "start"
	s.pos.Late = r.Late
	s.pos.Skipped = false

	if at.Add(clockSlack).Unix() < s.query.Since {
		s.pos.Older++
	} else {
		s.pos.Older = 0
	}
	s.pos.Done = s.pos.Older > queuedRecords && !s.needsLevel()
}

// recordDropped notes a dropped event. The log writes it when it recovers, and then the records that had filled the
// queue. So the loss began after the next record in the file, which can be much older than the event.
func (s *scanner) recordDropped(r *record) {
	g := gap{Reason: gapDropped, From: r.Arrived, To: r.Arrived, Records: r.Records}
	if s.pos.Time.Before(g.From) {
		g.From = s.pos.Time
	}
	s.addGap(g)
}

func (s *scanner) readStart(r *record) {
	if r.Level == audit.Denied.String() && s.query.Decision != audit.RefusedRight {
		s.addGap(gap{Reason: gapLevel, From: r.Arrived, To: s.pos.RunEnd})
	}
	if s.forReads && r.Level != audit.All.String() && s.query.covers(r.Arrived, s.pos.RunEnd) {
		s.pos.Gaps = withGap(s.pos.Gaps, gap{Reason: gapReads})
	}
	s.pos.RunEnd = r.Arrived
}

// provesLevel reports whether a record shows that the level of its run cannot cause a further gap.
func (s *scanner) provesLevel(r *record) bool {
	if r.Decision != audit.Allowed || r.automatic() {
		return false
	}
	if !s.forReads || methods.Lookup(r.Method).Effect == methods.Read {
		return true
	}
	return slices.ContainsFunc(s.pos.Gaps, func(g gap) bool { return g.Reason == gapReads })
}

// checkLate notes if the member ran without the log between a time and the position.
func (s *scanner) checkLate(from time.Time) {
	if s.pos.Late {
		s.addGap(gap{Reason: gapLate, From: from, To: s.pos.Time})
	}
}

// needsLevel reports whether the query includes a run whose level may be too low. Every level logs denied requests.
func (s *scanner) needsLevel() bool {
	return s.query.Decision != audit.RefusedRight && s.pos.RunEnd.Unix() >= s.query.Since
}

// checkSequence notes the records that are missing between this one and the position.
func (s *scanner) checkSequence(seq uint64, at time.Time) {
	if seq+1 < s.pos.Seq && !s.pos.Skipped {
		s.lostTrack = true
		s.recordLoss(gap{Reason: gapMissing, From: at, To: s.pos.Time, Records: s.pos.Seq - seq - 1})
	}
}

// recordLoss notes records that cannot be read. Even those before the query matter if they have a level that is needed.
func (s *scanner) recordLoss(g gap) {
	if s.needsLevel() && g.To.Unix() < s.query.Since {
		g.To = s.pos.RunEnd
	}
	s.addGap(g)
}

// addGap adds a gap, if it is within the time of the query.
func (s *scanner) addGap(g gap) {
	if s.query.covers(g.From, g.To) {
		s.pos.Gaps = withGap(s.pos.Gaps, g)
	}
}
