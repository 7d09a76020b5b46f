package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// An allowlist holds the accepted differences, one per line.
type allowlist []string

// readAccepted reads paragraphs of differences. Each begins with its reason, in
// lines with a #.
func readAccepted(file string) (allowlist, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}

	var lines allowlist
	reason := false
	number := 0
	for line := range strings.Lines(string(text)) {
		number++
		line = strings.TrimSpace(line)
		switch {
		case line == "":
			reason = false
		case strings.HasPrefix(line, "#"):
			reason = true
		case !reason:
			return nil, fmt.Errorf("%s:%d: %s has no reason: write one above it, in a line with #", file, number, line)
		default:
			lines = append(lines, line)
		}
	}

	return lines, nil
}

// filter returns the differences that are not accepted, and the accepted ones that no longer occur.
func (a allowlist) filter(differences []string) (broken, stale []string) {
	for _, line := range differences {
		if !slices.Contains(a, line) {
			broken = append(broken, line)
		}
	}
	for _, line := range a {
		if !slices.Contains(differences, line) {
			stale = append(stale, line)
		}
	}
	return broken, stale
}
