package main

import (
	"errors"
	"regexp"
	"slices"
	"strings"
)

// A skip is a test that skipped itself, or a package in which no test ran.
type skip struct{ Test, Message string }

var (
	testHeader  = regexp.MustCompile(`^=== (RUN|CONT|NAME) +(\S*)`)
	testMessage = regexp.MustCompile(`^    \S+\.go:\d+: (.*)`)
	testSkipped = regexp.MustCompile(`^ *--- SKIP: (\S+)`)
	packageOK   = regexp.MustCompile(`^ok\s+(\S+)\s`)
)

// findSkips returns the skips in the output of go test -v. The message of a skip is the last that its test logged.
func findSkips(log string) (skips []skip) {
	current, empty, messages := "", false, map[string]string{}
	for line := range strings.SplitSeq(log, "\n") {
		if m := testHeader.FindStringSubmatch(line); m != nil {
			if current = m[2]; m[1] == "RUN" {
				delete(messages, current) // of a test of the same name in another package
			}
		} else if m := testMessage.FindStringSubmatch(line); m != nil {
			messages[current] = m[1]
		} else if m := testSkipped.FindStringSubmatch(line); m != nil {
			skips = append(skips, skip{m[1], messages[m[1]]})
		} else if line == "testing: warning: no tests to run" {
			empty = true
		} else if m := packageOK.FindStringSubmatch(line); m != nil && empty {
			skips, empty = append(skips, skip{m[1], "no tests to run in " + m[1]}), false
		}
	}
	return skips
}

// An expectedSkip is a line of skips.txt.
type expectedSkip struct {
	suites       []string
	message      string
	inconclusive bool
}

func readExpectedSkips(path string) (expected []expectedSkip, err error) {
	err = readTable(path, func(f []string) error {
		if len(f) < 2 {
			return errors.New("expected suites and a message")
		}
		suites, inconclusive := strings.CutPrefix(f[0], "?")
		expected = append(expected, expectedSkip{strings.Split(suites, ","), strings.Join(f[1:], " "), inconclusive})
		return nil
	})
	return expected, err
}

func (e expectedSkip) matches(suite string, s skip) bool {
	return (slices.Contains(e.suites, suite) || slices.Contains(e.suites, "*")) && strings.HasPrefix(s.Message, e.message)
}

// classifySkips returns the skips of a result that the report names. It uses the current skips.txt, so a
// skip that turns out to be harmless can be listed without running its suite again.
func (c *check) classifySkips(r result) (unexpected, inconclusive []skip) {
	for _, s := range r.Skips {
		i := slices.IndexFunc(c.expected, func(e expectedSkip) bool { return e.matches(r.Suite, s) })
		if i < 0 {
			unexpected = append(unexpected, s)
		} else if c.expected[i].inconclusive {
			inconclusive = append(inconclusive, s)
		}
	}
	return unexpected, inconclusive
}
