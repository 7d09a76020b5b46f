package host

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"

	"github.com/conclave-kv/conclave/bootstrap/start"
	"github.com/conclave-kv/conclave/host/datadir"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// wrongDirectory is the code of the problems of CheckDirectory.
const wrongDirectory problem.Code = "wrong-data-directory"

// A Doubt says how far CheckDirectory distrusts the settings.
type Doubt int

const (
	// DoubtEmpty accepts any directory that has a member, such as a copy.
	DoubtEmpty Doubt = iota
	// DoubtDirectory also compares a directory that has a member with that member's host record.
	DoubtDirectory
	// DoubtName checks every host record, for settings that the operator has not chosen.
	DoubtName
)

// CheckDirectory returns a problem.Problem if the host shows that its member uses another data directory than the
// one in the settings. It changes nothing.
func (h *Host) CheckDirectory(doubt Doubt) error {
	path := h.Dir.Path
	occupied := h.Dir.Occupied()
	if occupied && doubt == DoubtEmpty {
		return nil
	}

	if other := h.Dir.AdjacentMember(); other != "" && !occupied {
		return problem.New(wrongDirectory, "--data-dir %q has no member, but %q has one", path, other).With(
			problem.Do("if the member runs with that directory, pass its --config-file, or all of its flags with --data-dir %s", other),
			problem.Do("only if that is a copy that no member uses, move it elsewhere"))
	}

	if r := h.contradictingRecord(doubt, occupied); r != nil {
		return problem.New(wrongDirectory, "the member may not use --data-dir %q: the host record %s names %q, which still has a member", path, r.Path, r.Unused).With(
			problem.Do("if the member runs with that directory, pass its --config-file, or all of its flags with --data-dir %s", r.Unused),
			problem.Do("if that is another member, pass the flags of this one, with a --name of its own. "+
				"A second cluster on this host needs its own directory for --cluster-secret-file and --host-key-file"),
			problem.Do(`only if you no longer want that data, first run "conclave reset" with that member's flags`))
	}
	return nil
}

// contradictingRecord returns a host record that may be this member's, and names another directory with a member.
func (h *Host) contradictingRecord(doubt Doubt, occupied bool) *start.Record {
	id, _, _ := h.Dir.Load() // a damaged identity has no name
	name := cmp.Or(h.Config.Name, id.Name)
	own := h.recordPath(name)

	records := h.readableRecords()
	namesThis := func(r *start.Record) bool {
		return r.DataDir == absolute(h.Dir.Path) || sameFile(r.DataDir, h.Dir.Path)
	}
	recorded := slices.ContainsFunc(records, namesThis)

	nameMayBeWrong := doubt == DoubtName && (!occupied || !recorded)
	nameIsUnknown := name == "" && !recorded // discovery provides it
	for _, r := range records {
		mayBeOwn := r.Path == own || nameMayBeWrong || nameIsUnknown
		if mayBeOwn && r.Unused != "" && !namesThis(r) {
			return r
		}
	}
	return nil
}

// readableRecords returns the host records of all members that share this one's host key.
func (h *Host) readableRecords() (records []*start.Record) {
	dir := filepath.Dir(h.recordPath(""))
	entries, _ := os.ReadDir(dir) // it is missing before the first host record
	for _, e := range entries {
		if r, err := h.loadMembership(filepath.Join(dir, e.Name())); err == nil && filepath.Ext(r.Path) == ".json" {
			records = append(records, r)
		}
	}
	return records
}

// HasNoData reports whether the data directory neither has a member, nor one that a reset has set aside.
func (h *Host) HasNoData() bool { return !h.Dir.Occupied() && datadir.LastMember(h.Dir.Path) == "" }
