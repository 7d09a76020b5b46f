package diagnosis

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/health"
)

// stateWidth is that of the column of states.
const stateWidth = 9

// stateNote is that of a check that has passed, but has found a condition of the severity health.Note.
const stateNote = "note"

var stateColors = map[string]term.Color{
	doctor.OK: term.Good, doctor.Skipped: term.Faint, stateNote: term.Plain,
	doctor.Warning: term.Warn, doctor.Unknown: term.Warn, doctor.Failed: term.Bad,
}

// screenOrder is the order of the states on a terminal. Checks that could not run follow the failures, which are their
// usual cause.
var screenOrder = []string{doctor.Failed, doctor.Unknown, doctor.Warning, stateNote, doctor.Skipped, doctor.OK}

// notRunPrefixes begin the note of a check that is ok or skipped, although it applies and all or part of it has not run.
var notRunPrefixes = []string{"not checked", "skipped ", "the members run ", "test restore not run"}

// causalOrder lists the groups so that a fault in one can explain those in the later ones. The takeover
// checks are in none of them, and come first.
var causalOrder = []string{
	doctor.Lists, doctor.Schemes, doctor.Clocks, doctor.Certificates, doctor.Disks,
	doctor.Reachability, doctor.Versions, doctor.Quorum, doctor.Backups, doctor.Clients,
}

// doctorScreen is doctor's output on a terminal.
type doctorScreen struct {
	app     *cli.App
	results []doctor.Result
	verbose bool

	restoring bool               // the host has a restore request
	stopped   bool               // its member is not running
	waiting   string             // what this host is waiting for
	causes    []health.Condition // likely causes that no single check can see
	remarks   []health.Condition // follow the checks
}

// screenEntry is a check with its worst state. Only the screen has the states doctor.Warning and stateNote.
type screenEntry struct {
	check, group, state string
	findings            []health.Condition
}

// show prints what needs attention: each check once, and causes before their effects.
func (s doctorScreen) show(w io.Writer) error {
	var shown, rest []screenEntry
	for _, r := range s.results {
		e := newScreenEntry(r)
		for i, c := range e.findings {
			if s.restoring {
				e.findings[i] = duringRestore(c)
			}
		}

		if e.needsAttention() {
			shown = append(shown, e)
		} else {
			rest = append(rest, e)
		}
	}
	slices.SortStableFunc(shown, compareEntries)

	var sections []func() error
	if s.waiting != "" || len(s.causes) > 0 {
		sections = append(sections, func() error { return s.showCauses(w) })
	}
	for _, e := range mergeByReason(shown) {
		sections = append(sections, func() error { return e.show(w, s.app) })
	}
	for _, c := range s.remarks {
		sections = append(sections, func() error { return printCondition(w, s.app, term.Plain.Text("Note: "), term.Plain, c) })
	}
	if s.verbose && len(rest) > 0 {
		sections = append(sections, func() error { return showPassed(w, s.app, rest) })
	}

	var err error
	for _, section := range sections {
		err = cmp.Or(err, section(), term.Fprint(w, "\n"))
	}
	return cmp.Or(err, s.showVerdict(w, shown, rest))
}

func (s doctorScreen) showCauses(w io.Writer) (err error) {
	if s.waiting != "" {
		err = term.Paragraph(w, term.Text{}, term.Warn.Text(session.Advice(s.app, "This host is "+s.waiting+".")))
	}
	for _, c := range s.causes {
		err = cmp.Or(err, term.Paragraph(w, term.Text{}, term.Warn.Text(c.Message)))
		err = cmp.Or(err, term.Fprint(w, session.FormatProblem(w, s.app, "", "Hint:  ", problem.Problem{Remedies: c.Remedies})))
	}
	return err
}

func newScreenEntry(r doctor.Result) screenEntry {
	e := screenEntry{check: r.Check, group: r.Group, state: r.State}
	warnings := warningsOf(r)
	notes := slices.DeleteFunc(notesOf(r), func(c health.Condition) bool { return c.Message == "" })
	passed := r.State == doctor.OK || r.State == doctor.Skipped

	switch {
	case len(r.Problems) > 0:
		for _, line := range r.Problems {
			e.findings = append(e.findings, withListenAdvice(conditionOf(r, line)))
		}
		e.findings = append(e.findings, prefixed("warning: ", warnings)...)
	case passed && len(warnings) > 0:
		e.state = doctor.Warning
		e.findings = slices.Concat(warnings, prefixed("note: ", notes))
	case r.State == doctor.OK && slices.ContainsFunc(notes, isNoteworthy):
		e.state = stateNote
		e.findings = slices.DeleteFunc(notes, func(c health.Condition) bool { return !isNoteworthy(c) })
	default:
		e.findings = slices.Concat(notes, prefixed("warning: ", warnings))
	}
	return e
}

// isNoteworthy reports whether a line of a note does more than describe what was checked.
func isNoteworthy(c health.Condition) bool {
	notRun := slices.ContainsFunc(notRunPrefixes, func(prefix string) bool { return strings.HasPrefix(c.Message, prefix) })
	applies := !strings.HasSuffix(c.Message, withoutAuthentication)
	return c.Severity == health.Note || (notRun && applies)
}

// prefixed labels findings that are less severe than the state of their check.
func prefixed(prefix string, findings []health.Condition) (labeled []health.Condition) {
	for _, c := range findings {
		c.Message = prefix + c.Message
		labeled = append(labeled, c)
	}
	return labeled
}

func (e screenEntry) needsAttention() bool {
	if e.state == doctor.Skipped {
		return slices.ContainsFunc(e.findings, isNoteworthy)
	}
	return e.state != doctor.OK
}

func compareEntries(a, b screenEntry) int {
	return cmp.Or(
		slices.Index(screenOrder, a.state)-slices.Index(screenOrder, b.state),
		slices.Index(causalOrder, a.group)-slices.Index(causalOrder, b.group),
	)
}

// mergeByReason combines the checks that could not run for the same reason, as most cannot while a
// member is down.
func mergeByReason(entries []screenEntry) (merged []screenEntry) {
	sameText := func(a, b health.Condition) bool { return a.Error() == b.Error() }
	for _, e := range entries {
		i := slices.IndexFunc(merged, func(m screenEntry) bool {
			return m.state == e.state && slices.EqualFunc(m.findings, e.findings, sameText)
		})
		if e.state != doctor.Failed && i >= 0 {
			merged[i].check += ", " + e.check
			continue
		}
		merged = append(merged, e)
	}
	return merged
}

func (e screenEntry) label() term.Text {
	return stateColors[e.state].Text(fmt.Sprintf("%-*s", stateWidth, e.state))
}

// show prints an entry that needs attention. Its findings use the full width, because they contain commands to copy.
func (e screenEntry) show(w io.Writer, app *cli.App) error {
	err := term.Paragraph(w, e.label(), term.Bold.Text(e.check))
	for _, c := range e.findings {
		err = cmp.Or(err, printCondition(w, app, term.Plain.Text("  - "), term.Plain, c))
	}
	return err
}

// showPassed prints the entries that need no attention, with their notes in a column.
func showPassed(w io.Writer, app *cli.App, entries []screenEntry) (err error) {
	width := 0
	for _, e := range entries {
		width = max(width, len(e.check)+2)
	}
	indent := strings.Repeat(" ", stateWidth+width)

	for _, e := range entries {
		if len(e.findings) == 0 {
			err = cmp.Or(err, term.Fprint(w, e.label(), e.check, "\n"))
			continue
		}

		var text strings.Builder
		for _, c := range e.findings {
			err = cmp.Or(err, printCondition(term.NewScreen(&text, term.Columns(w), false), app, term.Plain.Text(indent), term.Plain, c))
		}
		err = cmp.Or(err, term.Fprint(w, e.label(), fmt.Sprintf("%-*s", width, e.check), strings.TrimPrefix(text.String(), indent)))
	}
	return err
}

// showVerdict prints the result, with the number of checks in each state.
func (s doctorScreen) showVerdict(w io.Writer, shown, rest []screenEntry) error {
	has := func(state string) bool {
		return slices.ContainsFunc(shown, func(e screenEntry) bool { return e.state == state })
	}

	verdict := term.Good.Text("No problems found")
	switch {
	case has(doctor.Failed):
		verdict = term.Bad.Text("Problems found")
	case has(doctor.Unknown):
		verdict = term.Warn.Text("Some checks could not run")
	case s.waiting != "":
		verdict = term.Warn.Text("No check failed, but this host is waiting")
	case s.stopped:
		verdict = term.Warn.Text("No check failed, but the member is not running")
	case has(doctor.Warning):
		verdict = term.Warn.Text("Passed with warnings")
	}

	if s.verbose {
		shown = slices.Concat(shown, rest)
		rest = nil
	}
	line := []any{verdict}
	if len(shown) > 0 {
		line = append(line, ": ", countStates(shown))
	}
	if len(rest) > 0 {
		line = append(line, "\n", term.Faint.Text("Not shown: "+countStates(rest)+" (use --verbose)"))
	}
	return term.Fprint(w, append(line, "\n")...)
}

func countStates(entries []screenEntry) string {
	counts := map[string]int{}
	for _, e := range entries {
		counts[e.state]++
	}

	var parts []string
	for _, state := range screenOrder {
		if counts[state] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", counts[state], state))
		}
	}
	return strings.Join(parts, ", ")
}
