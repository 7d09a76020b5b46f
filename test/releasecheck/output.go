package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

var (
	testHeader    = regexp.MustCompile(`^=== (?:RUN|PAUSE|CONT|NAME) +(\S*)`)
	testMessage   = regexp.MustCompile(`^    \S+\.go:\d+: (.*)`)
	testResult    = regexp.MustCompile(`^ *--- (PASS|FAIL|SKIP): (\S+) \(`)
	packageResult = regexp.MustCompile(`^(?:ok|FAIL) *\t(\S+)(?:\t([\d.]+s))?`)
)

// A tally is what the tests in an output did.
type tally struct {
	passed, failed, skipped int // without subtests
	skips                   []skip
	runTimes                map[string]time.Duration // by package
}

// An outputReader follows the output of go test -v, which may be mixed with that of other programs.
type outputReader struct {
	tally
	brief   io.Writer
	current string              // the test that indented lines belong to
	logs    map[string][]string // of the current package's tests that have no result yet
	noTests bool                // in the current package
}

// readOutput reads an output to its end. It copies it to brief, without the tests that need no attention.
func readOutput(output io.Reader, brief io.Writer) (tally, error) {
	r := outputReader{brief: brief, logs: map[string][]string{}}
	r.runTimes = map[string]time.Duration{}

	lines := bufio.NewReader(output)
	for {
		line, err := lines.ReadString('\n')
		r.read(line)
		if errors.Is(err, io.EOF) {
			return r.tally, nil
		} else if err != nil {
			return r.tally, err
		}
	}
}

func (r *outputReader) read(line string) {
	if m := testHeader.FindStringSubmatch(line); m != nil {
		r.current = m[1]
	} else if m := testResult.FindStringSubmatch(line); m != nil {
		r.endTest(m[2], m[1], line)
	} else if m := packageResult.FindStringSubmatch(line); m != nil {
		took, _ := time.ParseDuration(m[2]) // none if the build failed
		r.runTimes[m[1]] += took
		r.endPackage(m[1], line)
	} else if r.current != "" && strings.HasPrefix(line, "    ") {
		r.logs[r.current] = append(r.logs[r.current], line)
	} else if line == "testing: warning: no tests to run\n" {
		r.noTests = true
	} else if line != "PASS\n" {
		fmt.Fprint(r.brief, line)
	}
}

func (r *outputReader) endTest(name, result, line string) {
	counter := &r.passed
	show := false
	switch result {
	case "FAIL":
		counter = &r.failed
		show = true
	case "SKIP":
		s := skip{name, skipMessage(r.logs[name])}
		r.skips = append(r.skips, s)
		counter = &r.skipped
		show = s.inconclusive()
	}

	if !strings.Contains(name, "/") {
		*counter++
	}
	if show {
		r.printLog(name)
		fmt.Fprint(r.brief, line)
	}
	delete(r.logs, name)
}

func (r *outputReader) endPackage(name, line string) {
	if r.noTests {
		r.skips = append(r.skips, skip{name, "no tests to run"})
	}
	for _, unfinished := range slices.Sorted(maps.Keys(r.logs)) { // after a panic or a timeout
		r.printLog(unfinished)
	}
	fmt.Fprint(r.brief, line)
	clear(r.logs)
	r.current = ""
	r.noTests = false
}

func (r *outputReader) printLog(test string) {
	fmt.Fprintf(r.brief, "=== NAME  %s\n%s", test, strings.Join(r.logs[test], ""))
}

// skipMessage returns the last message with a category, because a cleanup may log after the skip.
// If there is none, it returns the last message.
func skipMessage(log []string) (message string) {
	for _, line := range log {
		m := testMessage.FindStringSubmatch(line)
		if m != nil && (categoryPattern.MatchString(m[1]) || !categoryPattern.MatchString(message)) {
			message = m[1]
		}
	}
	return message
}
