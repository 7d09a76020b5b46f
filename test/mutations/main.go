package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"text/tabwriter"
)

// patchDir is relative to the top of the repository.
const patchDir = "test/mutations/testdata"

func main() {
	verbose := flag.Bool("v", false, "print the output of the test that catches each bug")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	root, err := os.Getwd()
	if err == nil {
		err = run(ctx, options{root: root, names: flag.Args(), verbose: *verbose, table: os.Stdout, log: os.Stderr})
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutations:", err)
		os.Exit(1)
	}
}

type options struct {
	root       string
	names      []string // empty: all
	verbose    bool
	table, log io.Writer
}

// run tries the patches and prints the table. It returns an error unless all bugs are caught.
func run(ctx context.Context, o options) error {
	dir := filepath.Join(o.root, patchDir)
	var err error
	if len(o.names) == 0 {
		o.names, err = patchNames(dir)
	}
	if err != nil {
		return err
	}
	scratch, err := os.MkdirTemp("", "mutations")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	clean := newTree(o.root, scratch)

	table := tabwriter.NewWriter(o.table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NAME\tCAUGHT BY\tIN CI\tTIME\tBUG")
	caught := 0
	inCI := 0
	for i, name := range o.names {
		if ctx.Err() != nil {
			break
		}
		fmt.Fprintf(o.log, "[%d/%d] %s\n", i+1, len(o.names), name)
		var c detection
		p, err := readPatch(dir, name)
		if err == nil {
			c, err = detect(ctx, clean, p)
		}
		if err != nil {
			result := "ERROR"
			if errors.Is(err, errSurvived) {
				result = "SURVIVED"
			}
			fmt.Fprintf(o.log, "%s: %v\n", result, err)
			fmt.Fprintf(table, "%s\t%s\t-\t-\t%s\n", name, result, p.bug)
			continue
		}
		if o.verbose {
			fmt.Fprint(o.log, c.output)
		}
		caught++
		ci := "no"
		if c.inCI() {
			ci = "yes"
			inCI++
		}
		fmt.Fprintf(table, "%s\t%s %s\t%s\t%.1fs\t%s\n", name, strings.TrimPrefix(c.selector.pkg, "./"), c.test, ci, c.took.Seconds(), p.bug)
	}
	fmt.Fprintf(table, "\n%d of %d bugs caught, %d by tests that CI runs. Times exclude compiling.\n", caught, len(o.names), inCI)
	if err := table.Flush(); err != nil {
		return err
	}
	if caught < len(o.names) {
		return fmt.Errorf("%d of %d bugs were not caught", len(o.names)-caught, len(o.names))
	}
	return nil
}
