package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"
)

const (
	statusPassed   = "ok"
	statusFailed   = "FAILED"
	statusTimedOut = "TIMED OUT"
	// These two appear only in the report.
	statusSkipped = "UNEXPECTED SKIP"
	statusNotRun  = "NOT RUN"
)

// A result is one run of a suite. Without a status, it withdraws the suite's earlier results.
type result struct {
	Suite, Commit, Status string
	Variables             []string
	Seconds               int
	Log                   string // relative to the top of the repository
	Skips                 []skip
}

func (r result) took() time.Duration { return time.Duration(r.Seconds) * time.Second }

// A journal is the file of all results, one JSON object on each line. Its lock excludes a second check.
type journal struct {
	dir     string // relative to the top of the repository
	file    *os.File
	results []result
}

func openJournal(root, dir string) (*journal, error) {
	if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
		return nil, err
	}
	file, err := os.OpenFile(filepath.Join(root, dir, "results.jsonl"), os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	j := &journal{dir: dir, file: file}
	if err := j.load(); err != nil {
		j.close()
		return nil, fmt.Errorf("%s: %w", file.Name(), err)
	}
	return j, nil
}

func (j *journal) load() error {
	if err := syscall.Flock(int(j.file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return fmt.Errorf("another check is running: %w", err)
	}
	text, err := io.ReadAll(j.file)
	if err != nil {
		return err
	}
	text = text[:bytes.LastIndexByte(text, '\n')+1] // a crash or a full disk can leave part of a line
	for line := range bytes.Lines(text) {
		var r result
		if err := json.Unmarshal(line, &r); err != nil {
			return err
		}
		j.results = append(j.results, r)
	}
	return j.file.Truncate(int64(len(text)))
}

func (j *journal) add(r result) error {
	j.results = append(j.results, r)
	return errors.Join(json.NewEncoder(j.file).Encode(r), j.file.Sync())
}

func (j *journal) close() { _ = j.file.Close() } // add has synced every write

// latest returns the result that counts for a suite. Its status is empty if there is none.
func (c *check) latest(suite string) result {
	for _, r := range slices.Backward(c.journal.results) {
		if r.Suite == suite && (r.Commit == c.commit || len(c.only) > 0) {
			return r
		}
	}
	return result{}
}

func (c *check) statusOf(r result) string {
	if _, expected := c.table.reviewSkips(r.Suite, r.Skips); r.Status == statusPassed && !expected {
		return statusSkipped
	}
	return cmp.Or(r.Status, statusNotRun)
}

// report returns the table of results with its notes, and an error unless all suites have passed.
func (c *check) report() (string, error) {
	var text strings.Builder
	var notes, open []string
	fmt.Fprintf(&text, "make %s at commit %s\n\n", c.target(), c.commit)

	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "SUITE\tRESULT\tCOMMIT\tTIME\tSKIPS\tLOG\tSIZE")
	for _, s := range c.suites {
		name := s.Name
		r := c.latest(name)
		status := c.statusOf(r)
		if status != statusPassed {
			open = append(open, name)
		}
		if status == statusNotRun {
			fmt.Fprintf(table, "%s\t%s\t-\t-\t-\t-\t-\n", name, status)
			continue
		}

		size := cmp.Or(strings.Join(r.Variables, " "), "full")
		fmt.Fprintf(table, "%s\t%s\t%.8s\t%v\t%d\t%s\t%s\n", name, status, r.Commit, r.took(), len(r.Skips), r.Log, size)
		notes = append(notes, c.notesOn(r)...)
	}
	_ = table.Flush() // it writes to memory

	if len(notes) > 0 {
		fmt.Fprintf(&text, "\n%s\n", strings.Join(notes, "\n"))
	}
	fmt.Fprintf(&text, "\n%d of %d suites passed.\n", len(c.suites)-len(open), len(c.suites))
	if len(open) > 0 {
		return text.String(), fmt.Errorf("not all suites have passed; to run those again: make %s T='%s'", c.target(), strings.Join(open, " "))
	}
	return text.String(), nil
}

// notesOn lists the skips that need attention, and earlier failures on the same commit, which suggest a flaky test.
func (c *check) notesOn(r result) []string {
	notes, _ := c.table.reviewSkips(r.Suite, r.Skips)
	for _, old := range c.journal.results {
		earlierRun := old.Suite == r.Suite && old.Commit == r.Commit && old.Log != r.Log
		if earlierRun && (old.Status == statusFailed || old.Status == statusTimedOut) {
			notes = append(notes, fmt.Sprintf("%s: an earlier run on the same commit %s: %s", r.Suite, strings.ToLower(old.Status), old.Log))
		}
	}
	return notes
}
