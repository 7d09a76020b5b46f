package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// A patch is one planted bug.
type patch struct {
	bug           string
	selectors     []testSelector
	file          string // relative to the top of the repository
	before, after string // the hunk with its context
}

// A testSelector selects tests of one package.
type testSelector struct {
	tags, pkg, run string
	flags          []string // of the test binary
}

// patchNames returns the names of all patches in dir.
func patchNames(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name(), ".patch"); ok {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("%s has no patches", dir)
	}
	return names, nil
}

func readPatch(dir, name string) (patch, error) {
	text, err := os.ReadFile(filepath.Join(dir, name+".patch"))
	if err != nil {
		return patch{}, err
	}
	return parsePatch(string(text))
}

func parsePatch(text string) (p patch, err error) {
	header, hunk, _ := strings.Cut(text, "\n@@ ")
	for line := range strings.SplitSeq(header, "\n") {
		switch key, value, _ := strings.Cut(line, " "); key {
		case "Bug:":
			p.bug = value
		case "Try:":
			t, err := parseSelector(value)
			if err != nil {
				return p, err
			}
			p.selectors = append(p.selectors, t)
		case "+++":
			p.file = strings.TrimPrefix(value, "b/")
		}
	}

	if p.bug == "" || len(p.selectors) == 0 || p.file == "" {
		return p, errors.New("the patch needs a Bug line, a Try line and a diff")
	}
	if strings.HasSuffix(p.file, "_test.go") {
		return p, errors.New("the patch must not change a test")
	}

	_, hunk, _ = strings.Cut(hunk, "\n")
	count := map[byte]int{}
	for line := range strings.Lines(hunk) {
		if line == "\n" { // editors strip the space of an empty context line
			line = " \n"
		}
		count[line[0]]++
		switch line[0] {
		case ' ':
			p.before += line[1:]
			p.after += line[1:]
		case '-':
			p.before += line[1:]
		case '+':
			p.after += line[1:]
		default:
			return p, errors.New("the patch must have exactly one hunk")
		}
	}

	if max(count['-'], count['+']) != 1 {
		return p, errors.New("the patch must change exactly one line")
	}
	return p, nil
}

func parseSelector(line string) (t testSelector, err error) {
	args := strings.Fields(line)
	if len(args) >= 2 && args[0] == "-tags" {
		t.tags, args = args[1], args[2:]
	}
	if len(args) == 0 || !strings.HasPrefix(args[0], "./") {
		return t, fmt.Errorf("%q does not name a package, such as ./kv", line)
	}
	t.pkg, args = args[0], args[1:]
	if len(args) >= 2 && args[0] == "-run" {
		t.run, args = args[1], args[2:]
	}
	t.flags = args
	return t, nil
}

// apply returns the content of the patched file.
func (p patch) apply(root string) (string, error) {
	text, err := os.ReadFile(filepath.Join(root, p.file))
	if err != nil {
		return "", err
	}
	lines := "\n" + string(text) // so that only whole lines match
	if n := strings.Count(lines, "\n"+p.before); n != 1 {
		return "", fmt.Errorf("the patch does not apply: its hunk matches %d places in %s", n, p.file)
	}
	return strings.Replace(lines, "\n"+p.before, "\n"+p.after, 1)[1:], nil
}
