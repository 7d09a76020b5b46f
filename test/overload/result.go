package overload

import "fmt"

// Count says how many of some checks failed.
type Count struct{ Failed, Total int }

func (c Count) String() string { return fmt.Sprintf("%d of %d", c.Failed, c.Total) }

func (c *Count) record(ok bool) {
	c.Total++
	if !ok {
		c.Failed++
	}
}

func (c *Count) add(other Count) {
	c.Failed += other.Failed
	c.Total += other.Total
}

// Result is what the clients observed. Whoever runs the members must check their exits and their memory.
type Result struct {
	Durable   Count // acknowledged writes, counted once for each member that could be read
	Leases    Count
	Events    Count
	Status    Count
	Liveness  Count
	Health    Count // these also fail during an election, and on a member that is catching up
	Recovered Count // members
	Writes    Count // of the well-behaved user; an overloaded member may delay or refuse them

	Other []string // violated guarantees that have no row
}

// Row is a line of the published table.
type Row struct {
	Title      string
	Count      Count
	guaranteed bool
}

// Rows returns the counts with their titles.
func (r *Result) Rows() []Row {
	return []Row{
		{"Acknowledged writes lost, summed over the members", r.Durable, true},
		{"Leases lost", r.Leases, true},
		{"Watch events missed", r.Events, true},
		{"Status requests failed", r.Status, true},
		{"Liveness probes failed", r.Liveness, true},
		{"Requests for /health failed", r.Health, false},
		{"Members that did not recover", r.Recovered, true},
		{"Writes of the well-behaved client failed", r.Writes, false},
	}
}

// Problems returns the guarantees that were violated, or that could not be checked.
func (r *Result) Problems() (problems []string) {
	for _, row := range r.Rows() {
		if row.guaranteed && (row.Count.Failed > 0 || row.Count.Total == 0) {
			problems = append(problems, fmt.Sprintf("%s: %v", row.Title, row.Count))
		}
	}
	return append(problems, r.Other...)
}

func (r *Result) problemf(format string, args ...any) {
	r.Other = append(r.Other, fmt.Sprintf(format, args...))
}
