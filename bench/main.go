package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
)

// commands are the subcommands by name.
var commands = map[string]func(context.Context, []string) error{
	"report":       runReport,
	"api":          runAPI,
	"run":          runLoads,
	"watch":        runWatch,
	"failover":     runFailover,
	"large":        runLarge,
	"cluster":      runCluster,
	"record":       runRecord,
	"distance":     runDistance,
	"flood":        runFlood,
	"load":         runLoad,
	"empty-server": runEmptyServer,
	"bare-server":  runBareServer,
}

// usage lists the commands for users. The package comment describes them.
const usage = "report, api, run, watch, failover, large, cluster or distance " +
	"(-h lists the flags); go run ./bench/stages measures each serial stage of the write path alone"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := dispatch(ctx, os.Args[1:])
	stop()
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func dispatch(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return errors.New("specify what to measure: go run ./bench " + usage)
	}
	if slices.Contains([]string{"-h", "-help", "--help", "help"}, args[0]) {
		fmt.Println("usage: go run ./bench " + usage)
		return nil
	}
	command, ok := commands[args[0]]
	if !ok {
		return fmt.Errorf("unknown command %q: use %s", args[0], usage)
	}
	return command(ctx, args[1:])
}
