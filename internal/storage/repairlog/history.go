package repairlog

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
)

// Kind says what was repaired. It is a label of the metric.
type Kind string

// The kinds of repairs.
const (
	Values Kind = "values" // single values of keys
	State  Kind = "state"  // the whole state file
	Log    Kind = "log"    // entries of the Raft log
	Vote   Kind = "vote"   // the term and vote
	File   Kind = "file"   // another file of the data directory
	Lost   Kind = "lost"   // values of which no member had a copy were marked as lost
)

const (
	// limit is how many incidents within window stop the repairs.
	limit = 10
	// window is the period in which incidents are counted.
	window = 24 * time.Hour
	// incidentWindow is how long after an incident began further repaired values belong to it.
	incidentWindow = time.Minute
	// maxUnaudited bounds the repairs that wait for the audit log.
	maxUnaudited = 64
)

// The reasons why Allow refuses a repair.
var (
	ErrDisabled    = errors.New("automatic repair is disabled by --auto-repair=false")
	errDiskFailing = errors.New("the disk is failing")
)

// Repair is one completed repair. Its texts must contain no keys or values.
type Repair struct {
	Time   time.Time `json:"time"` // Record sets it
	Kind   Kind      `json:"kind"`
	Damage string    `json:"damage"`          // what was found
	Source string    `json:"source"`          // where the good copy came from, such as "member 8e9e05c52164694d"
	Count  int       `json:"count,omitempty"` // of values or entries; 0 if that does not apply
	Aside  string    `json:"aside,omitempty"` // the file that keeps the damaged data, if any
}

// Options configure a History.
type Options struct {
	Path     string // empty: nothing is stored
	Disabled bool   // --auto-repair=false
	Log      zerolog.Logger
	Registry prometheus.Registerer // may be nil
	// Previous, if set, is a History of the same file that is no longer used. It takes the place of the
	// file's content, so that the limit holds even if the file cannot be written.
	Previous *History
}

// History is safe for concurrent use. Only one may use a file at a time.
type History struct {
	o Options
	// saving is held while the file is written. mu is not, so that a hanging disk blocks no report and no scrape.
	saving sync.Mutex

	mu    sync.Mutex
	data  contents
	audit func(Repair)
}

// Open reads the history. It creates no file until there is something to record.
func Open(o Options) *History {
	h := &History{o: o}
	var err error
	if o.Previous != nil {
		h.data, h.o.Previous = o.Previous.contents(), nil
	} else if h.data, err = load(o.Path); err != nil {
		o.Log.Warn().Err(err).Str("path", o.Path).Msg("cannot read the repair history; starting a new one")
		h.save()
	}
	h.register()
	return h
}

func (h *History) contents() contents {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.data
	c.Totals = maps.Clone(c.Totals)
	c.Incidents = slices.Clone(c.Incidents)
	c.Unaudited = slices.Clone(c.Unaudited)
	return c
}

// Allow returns nil if a repair may start. Errors: ErrDisabled, errDiskFailing.
func (h *History) Allow() error {
	if h.o.Disabled {
		return ErrDisabled
	}
	if s := h.Summary(); s.DiskFailing {
		return fmt.Errorf("%w: data was repaired %d times in 24 hours, so automatic repair has stopped; replace the disk, or delete %s and restart the member to allow more repairs",
			errDiskFailing, s.Recent, h.o.Path)
	}
	return nil
}

// Record logs, counts and audits a completed repair.
func (h *History) Record(r Repair) {
	r.Time = time.Now()
	line := h.o.Log.Warn().Str("kind", string(r.Kind)).Str("damage", r.Damage).Str("source", r.Source)
	if r.Count > 0 {
		line = line.Int("count", r.Count)
	}
	if r.Aside != "" {
		line = line.Str("set-aside", r.Aside)
	}
	if r.Kind == Lost {
		line.Msg("marked damaged values as lost")
	} else {
		line.Msg("repaired damaged data")
	}

	h.add(r)
	h.save()
}

func (h *History) add(r Repair) {
	h.mu.Lock()
	defer h.mu.Unlock()

	d := &h.data
	d.Totals[r.Kind]++
	d.Incidents = h.recent()
	continuesLast := r.Kind == d.Last.Kind && (r.Kind == Values || r.Kind == Lost)
	if n := len(d.Incidents); n == 0 || !continuesLast || r.Time.Sub(d.Incidents[n-1]) > incidentWindow {
		d.Incidents = append(d.Incidents, r.Time)
		if len(d.Incidents) == limit {
			h.o.Log.Error().Int("repairs", limit).Msg("the disk is failing: too many repairs in 24 hours, so automatic repair has stopped; replace the disk")
		}
	}

	d.Last = r
	if h.audit != nil {
		h.audit(r)
	} else if len(d.Unaudited) < maxUnaudited {
		d.Unaudited = append(d.Unaudited, r)
	}
}

// AuditTo passes the repairs that have no audit record yet, and all later ones, to f, which must
// not block.
func (h *History) AuditTo(f func(Repair)) {
	h.mu.Lock()
	h.audit = f
	unaudited := h.data.Unaudited
	h.data.Unaudited = nil
	for _, r := range unaudited {
		f(r)
	}
	h.mu.Unlock()

	if len(unaudited) > 0 {
		h.save()
	}
}

// Scrubbed records that a scrub has read everything.
func (h *History) Scrubbed() {
	h.mu.Lock()
	h.data.Scrubbed = time.Now()
	h.mu.Unlock()

	h.save()
}

// Summary describes a History for operators.
type Summary struct {
	Scrubbed    time.Time // when the last scrub completed; zero: never
	Last        Repair    // zero: none
	Recent      int       // incidents within window
	DiskFailing bool
}

// Summary returns the current summary.
func (h *History) Summary() Summary {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := len(h.recent())
	return Summary{Scrubbed: h.data.Scrubbed, Last: h.data.Last, Recent: n, DiskFailing: n >= limit}
}

// recent returns the incidents within window, on either side of now: the clock may have been wrong.
func (h *History) recent() []time.Time {
	return slices.DeleteFunc(slices.Clone(h.data.Incidents), func(t time.Time) bool { return time.Since(t).Abs() >= window })
}

// save writes the file. A failure must not undo a repair, so it is only logged.
func (h *History) save() {
	h.saving.Lock()
	defer h.saving.Unlock()
	if err := store(h.o.Path, h.contents()); err != nil {
		h.o.Log.Warn().Err(err).Str("path", h.o.Path).Msg("cannot write the repair history")
	}
}
