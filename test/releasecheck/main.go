package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

var errUsage = errors.New("usage: releasecheck list | nightly | run SUITE... | check [SUITE...] | single SUITE | full [SUITE...] | stage NAME SCRIPT")

func main() {
	if err := dispatch(signalContext(), os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "releasecheck:", err)
		os.Exit(1)
	}
}

func dispatch(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return errUsage
	}
	suites, err := readTable(tableFile)
	if err != nil {
		return err
	}

	o := options{root: ".", table: suites, out: os.Stdout}
	command, args := args[0], args[1:]
	switch {
	case command == "list":
		suites.list(o.out)
		return nil
	case command == "nightly":
		return json.NewEncoder(o.out).Encode(suites.nightly())
	case command == "run":
		return runDirectly(ctx, o, args)
	case command == "check" || command == "full":
		o.only = args
		o.full = command == "full"
		return runCheck(ctx, o)
	case command == "single" && len(args) == 1:
		o.only = args
		o.single = true
		return runCheck(ctx, o)
	case command == "stage" && len(args) == 2:
		return runStage(ctx, o, suite{Name: args[0], Run: args[1]})
	}
	return errUsage
}

// signalContext returns a context that a termination signal cancels. A signal that was ignored at the
// start, as by nohup, is caught and discarded: otherwise the tests of signals would inherit that, and skip.
func signalContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	stop := make(chan os.Signal, 1)
	discard := make(chan os.Signal, 1)
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM} {
		if signal.Ignored(s) {
			signal.Notify(discard, s)
		} else {
			signal.Notify(stop, s)
		}
	}
	go func() {
		<-stop
		cancel()
	}()
	return ctx
}
