package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"
)

var errSurvived = errors.New("no test fails with this bug; add one next to the code")

// A detection is the test that has found a bug.
type detection struct {
	selector testSelector
	test     string
	output   string
	took     time.Duration // of all tests up to the failure, without compiling
}

// detect runs the tests of a patch until one catches its bug. It returns errSurvived if all of them pass.
func detect(ctx context.Context, clean *tree, p patch) (detection, error) {
	scratch, err := os.MkdirTemp(clean.scratch, "")
	if err != nil {
		return detection{}, err
	}
	defer os.RemoveAll(scratch)

	buggy := newTree(clean.root, scratch)
	if err := buggy.applyPatch(ctx, p); err != nil {
		return detection{}, err
	}

	var took time.Duration
	for _, t := range p.selectors {
		run, err := buggy.test(ctx, t)
		if err != nil {
			return detection{}, err
		}
		took += run.took
		if len(run.suspects) > 0 {
			c, err := confirm(ctx, clean, buggy, t, run)
			c.took = took
			return c, err
		}
	}
	return detection{}, errSurvived
}

// confirm returns the first suspect of a run that fails again with the bug, provided that it passes
// without. So neither a flaky test nor a broken one counts as a catch.
func confirm(ctx context.Context, clean, buggy *tree, t testSelector, first testRun) (detection, error) {
	for _, test := range first.suspects {
		t.run = "^" + test + "$"
		again, err := buggy.test(ctx, t)
		if err != nil {
			return detection{}, err
		}
		if len(again.suspects) == 0 {
			continue
		}

		control, err := clean.test(ctx, t)
		if err != nil {
			return detection{}, fmt.Errorf("without the bug: %w", err)
		}
		if len(control.suspects) > 0 {
			return detection{}, fmt.Errorf("%s also fails without the bug\n%s", test, control.output)
		}
		return detection{selector: t, test: test, output: again.output}, nil
	}

	return detection{}, fmt.Errorf("%s failed once, but not when repeated\n%s", strings.Join(first.suspects, ", "), first.output)
}

// inCI reports whether CI runs the test in this form. CI runs the tests of the main module, with and
// without the tag interop, but without their flags.
func (c detection) inCI() bool {
	return len(c.selector.flags) == 0 && (c.selector.tags == "" || c.selector.tags == "interop")
}
