package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"google.golang.org/grpc/grpclog"

	"github.com/conclave-kv/conclave/cmd/conclave/commands"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/host"
	"github.com/conclave-kv/conclave/host/config"
	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/problem"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/base/version"
)

// serve runs one member until it receives a signal or fails. It does not return after a signal: the process is
// terminated by that signal, as its parent expects (exit status 130 or 143), except as PID 1, where serve returns
// nil.
func serve(cfg daemon.Config, warnings []string) error {
	level, err := logging.ParseLevel(cfg.LogLevel)
	if err != nil {
		return err
	}
	format, err := logging.ParseFormat(cfg.LogFormat)
	if err != nil {
		return err
	}
	rotation, err := cfg.Rotation()
	if err != nil {
		return err
	}

	open := logging.OpenLazily
	if host.NeedsLogs(cfg) {
		open = logging.Open
	}
	out, err := open(cfg.LogOutputs, rotation)
	if err != nil {
		return err
	}
	defer out.Close() //nolint:errcheck // nothing is left to tell it to

	var names logging.Names
	log := logging.NewWithNames(level, format, out, &names)
	logStart(log, cfg, format)
	for _, w := range warnings {
		log.Warn().Msg(w)
	}
	// grpc's log is about clients' connections and headers.
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, logging.DebugLines(log)))

	memberFlags := config.MemberFlags(cfg)
	d, err := daemon.New(cfg, log)
	if err != nil {
		return memberFlags.AddToError(err)
	}
	names.Use(d.MemberName)
	d.WatchLogOutputs(out.Failing)

	caught, err := runUntilSignal(d, log)
	if err != nil {
		return logFailure(log, cfg.LogOutputs, format, memberFlags.AddToError(err))
	}
	if caught != nil {
		_ = out.Close() // there is no log left to report an error to
		exitBySignal(caught)
	}
	return nil
}

// logFailure logs that the server has failed, and returns the error for reportExit. A terminal that shows both the
// log and stderr gets the error only once.
func logFailure(log zerolog.Logger, outputs []string, format logging.Format, err error) error {
	const message = "server stopped with an error"
	isTerminal := func(output string) bool { return logging.DefaultFormat([]string{output}) == logging.Text }
	onlyTerminal := logging.DefaultFormat(outputs) == logging.Text
	logShown := onlyTerminal || slices.ContainsFunc(outputs, isTerminal)
	sharesTerminal := logShown && term.IsTerminal(os.Stderr) && log.GetLevel() <= zerolog.FatalLevel

	if sharesTerminal && onlyTerminal && format == logging.Text {
		log.WithLevel(zerolog.FatalLevel).Msg(message)
		return err
	}

	log.WithLevel(zerolog.FatalLevel).Err(err).Msg(message) // a file or a program needs it in the log
	if sharesTerminal {
		return exit.With(exit.Code(err), exit.ErrSilent)
	}
	return err
}

// logStart writes the first lines of the log. The daemon logs the URLs that it has to derive.
func logStart(log zerolog.Logger, cfg daemon.Config, format logging.Format) {
	full := cfg.WithDefaults()
	fields := log.With().Str("version", version.Conclave)
	if usesRegistry := cfg.Discovery != "" || cfg.DiscoveryCluster.Token != ""; cfg.Name != "" || !usesRegistry {
		fields = fields.Str("name", full.Name)
	}
	if len(cfg.AdvertiseClientURLs) > 0 && len(cfg.AdvertisePeerURLs) > 0 {
		fields = fields.Strs("client-urls", cfg.AdvertiseClientURLs.Strings()).Strs("peer-urls", cfg.AdvertisePeerURLs.Strings())
	}
	first := fields.Str("data-dir", full.DataDir).Logger()
	first.Info().Msg("starting conclave")

	level := zerolog.InfoLevel
	if format == logging.Text { // the reader of a text log has usually just typed the arguments
		level = zerolog.DebugLevel
	}
	log.WithLevel(level).Strs("args", redacted(cfg, os.Args)).Msg("Running: ")
}

// reportTimeout is how long to wait for stderr to accept the server's final error.
const reportTimeout = time.Second

// reportExit prints the error that stopped the server, and returns a silent error with the same exit code. A
// stalled reader of stderr does not keep the process alive.
func reportExit(to io.Writer, err error) error {
	if err == nil || errors.Is(err, exit.ErrSilent) {
		return err
	}
	printed := make(chan struct{})
	go func() {
		defer close(printed)
		session.PrintProblem(to, nil, "Error: ", exitProblem(to, err))
	}()
	select {
	case <-printed:
	case <-time.After(reportTimeout):
	}
	return exit.With(exit.Code(err), exit.ErrSilent)
}

// exitProblem returns the server's final error. In a log it stays one line with its remedies, because log
// collectors and supervisors treat each line as a record.
func exitProblem(to io.Writer, err error) problem.Problem {
	p, ok := problem.From(err)
	if !ok || !term.IsScreen(to) {
		return problem.Problem{Message: exit.Readable(err)}
	}
	p.Message = exit.Readable(errors.New(p.Message))
	return p
}

// runUntilSignal runs the daemon and returns the signal that stopped it, if
// one did. A second signal while it stops ends the process at once.
func runUntilSignal(d *daemon.Daemon, log zerolog.Logger) (os.Signal, error) {
	ctx, cancel := context.WithCancel(context.Background())
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)

	var caught os.Signal
	var wg sync.WaitGroup
	wg.Go(func() {
		notifier := startNotifier{notify: commands.NotifySystemd}
		started := d.Started()
		statusDue := time.Tick(startStatusInterval)
		for {
			select {
			case caught = <-signals:
				log.Info().Stringer("signal", caught).Msg("received signal; shutting down")
				signal.Stop(signals)
				_ = commands.NotifySystemd("STOPPING=1") // best effort: systemd notices the exit anyway
				cancel()
				return
			case <-statusDue:
				notifier.waiting(d.WaitingForVote())
			case <-started:
				started = nil
				statusDue = nil
				if err := notifier.ready(); err != nil {
					log.Warn().Err(err).Msg("failed to notify systemd that this member is ready")
				}
			case <-ctx.Done():
				return
			}
		}
	})

	wg.Go(func() { tuneGC(ctx, d.Memory()) })
	wg.Go(func() { trackMemoryLimit(ctx, d.Memory(), os.DirFS("/"), log) })

	// This goroutine is not awaited, because it blocks if the member hangs. systemd's watchdog then kills the process.
	watchdogCtx, stopWatchdog := context.WithCancel(context.Background())
	defer stopWatchdog()
	go pingWatchdog(watchdogCtx, d.Alive)

	err := d.Run(ctx)
	cancel()
	wg.Wait()
	return caught, err
}

// exitBySignal ends the process by a signal. PID 1 cannot: the kernel ignores signals
// it has no handler for.
func exitBySignal(sig os.Signal) {
	number, ok := sig.(syscall.Signal)
	if !ok || os.Getpid() == 1 {
		return
	}
	signal.Reset(number)
	if err := syscall.Kill(os.Getpid(), number); err == nil {
		// The signal never takes effect if the kernel gives it to a thread that hangs in a file system.
		time.Sleep(time.Second)
	}
}

// redacted returns the arguments for the log, without the secrets that /debug/vars hides.
func redacted(cfg daemon.Config, args []string) (public []string) {
	hide := config.ArgumentFilter(cfg, args)
	for _, arg := range args {
		public = append(public, string(hide([]byte(arg))))
	}
	return public
}
