package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/testkit/released"
)

func main() {
	accepted := flag.String("accepted", "test/apidiff/accepted", "the directory of accepted differences, with a file VERSION.txt for each release")
	flag.Parse()
	if flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}
	var errs []error
	for _, r := range released.All {
		errs = append(errs, run(r, filepath.Join(*accepted, r.Version+".txt")))
	}
	if err := errors.Join(errs...); err != nil {
		fmt.Fprintln(os.Stderr, "apidiff:", err)
		os.Exit(1)
	}
}

func run(r released.Release, file string) error {
	if err := r.Check(); err != nil {
		return err
	}
	accepted, err := readAccepted(file)
	if err != nil {
		return err
	}

	dir, err := os.MkdirTemp("", "apidiff-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := r.Extract(dir); err != nil {
		return err
	}

	old, err := load(dir, "-trimpath", released.Unoptimized) // as the upgrade tests compile it, so the build cache has it
	if err != nil {
		return fmt.Errorf("version %s: %w", r.Version, err)
	}
	new, err := load(".")
	if err != nil {
		return err
	}

	breaks := differences(old, new)
	var added []string
	if r == released.Latest {
		added = additions(old, new)
	}

	broken, _ := accepted.filter(breaks)
	unlisted, _ := accepted.filter(added)
	_, stale := accepted.filter(slices.Concat(breaks, added))
	for _, line := range slices.Concat(broken, unlisted) {
		fmt.Println(line)
	}
	for _, line := range stale {
		fmt.Printf("%s: no such difference: %s\n", file, line)
	}

	if len(broken) > 0 {
		return fmt.Errorf("%d differences break programs written against version %s: leave an alias with a Deprecated: line where a name moved, "+
			"or add the line with its reason to %s if nobody could use what is gone", len(broken), r.Version, file)
	}
	if len(unlisted) > 0 {
		return fmt.Errorf("%d exported names were added since version %s, and the next release would freeze them: "+
			"move the code below internal/, or add the line with its reason to %s", len(unlisted), r.Version, file)
	}
	if len(stale) > 0 {
		return fmt.Errorf("%s: remove the differences that no longer occur", file)
	}

	fmt.Printf("apidiff: %d packages compile for programs written against version %s (%s)\n", len(old.packages), r.Version, r.Commit)
	return nil
}

// output returns what a go command prints about the module in dir.
func output(dir string, args ...string) (string, error) {
	cmd := exec.Command("go", args...)
	cmd.Dir = dir
	out, err := cmd.Output()
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		err = fmt.Errorf("go %s: %w: %s", args[0], err, exit.Stderr)
	}
	return strings.TrimSpace(string(out)), err
}
