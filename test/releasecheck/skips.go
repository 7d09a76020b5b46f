package main

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// A skip is a test that skipped itself, or a package in which no test ran.
type skip struct{ Test, Message string }

var categoryPattern = regexp.MustCompile(`^\[(\w+)\] (.*)`)

func (s skip) parse() (category testkit.SkipCategory, reason string) {
	if m := categoryPattern.FindStringSubmatch(s.Message); m != nil {
		return testkit.SkipCategory(m[1]), m[2]
	}
	return "", s.Message
}

func (s skip) inconclusive() bool {
	category, _ := s.parse()
	return category == testkit.CategoryInconclusive
}

// isExpectedSkip reports whether a test that skips in the running suite or stage is run by another one, or need not be.
func (t table) isExpectedSkip(running string, s skip) bool {
	category, reason := s.parse()
	switch category {
	case testkit.CategorySlow, testkit.CategoryShort, testkit.CategoryRace, testkit.CategoryManual:
		return true
	case testkit.CategorySuite:
		name, _, _ := strings.Cut(reason, ":")
		other, found := t.find(name)
		return found && other.Check.Lane != "" && name != running
	default:
		return false
	}
}

// reviewSkips returns a note for each skip that needs attention, and whether the suite or stage may pass.
func (t table) reviewSkips(running string, skips []skip) (notes []string, expected bool) {
	expected = true
	for _, s := range skips {
		if s.inconclusive() {
			notes = append(notes, fmt.Sprintf("%s: no result for %s: %s", running, s.Test, s.Message))
		} else if !t.isExpectedSkip(running, s) {
			notes = append(notes, fmt.Sprintf("%s: unexpected skip of %s: %s", running, s.Test, s.Message))
			expected = false
		}
	}
	return notes, expected
}
