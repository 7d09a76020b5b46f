package diagnosis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	perfDuration   = time.Minute
	perfMaxBacklog = 10 * time.Millisecond // maximum backlog of late writes
	perfKeySize    = 256                   // key size in bytes
	perfValueSize  = 1024                  // value size in bytes
)

// perfLoad is a rate of writes per second, and how many clients share them.
type perfLoad struct{ rate, clients int }

var perfLoads = map[string]perfLoad{"s": {150, 50}, "m": {1000, 200}, "l": {8000, 500}, "xl": {15000, 1000}}

func checkPerfCommand() *cli.Command {
	return &cli.Command{
		Name:  "perf",
		Usage: "Test the write performance of the cluster",
		Description: "Writes for one minute: 150 keys per second with --load s, 1000 with m, 8000 with l, 15000 with xl. Passing requires 90%\n" +
			"of that rate, no write slower than 500ms, and a standard deviation of at most 100ms. The load affects other clients.",
		Flags:  checkFlags("/etcdctl-check-perf/"),
		Action: runCheckPerf,
	}
}

func runCheckPerf(c *cli.Context) error {
	load, err := loadOf(c, perfLoads)
	if err != nil {
		return err
	}

	return withCheck(c, load.clients, func(ctx context.Context, k *check) error {
		start := time.Now()
		var s perfStats
		p := term.NewProgress(c.App.ErrWriter, "writing")
		total := int64(load.rate) * int64(perfDuration/time.Second) * (perfKeySize + perfValueSize)
		k.write(ctx, perfKeySize, perfValueSize, newPacer(ctx, load.rate, start.Add(perfDuration)), func(r writeResult) {
			s.add(r)
			p.Update(int64(s.n)*(perfKeySize+perfValueSize), total)
		})
		p.Done()

		rate := float64(s.n) / time.Since(start).Seconds()
		if err := errors.Join(k.clean(), ctx.Err()); err != nil {
			return err
		}
		return k.printResults(s, rate, load.rate)
	})
}

// newPacer returns a function that returns true rate times per second, until end.
func newPacer(ctx context.Context, rate int, end time.Time) func() bool {
	interval := time.Second / time.Duration(rate)
	next := time.Now()
	return func() bool {
		if earliest := time.Now().Add(-perfMaxBacklog); next.Before(earliest) {
			next = earliest
		}
		next = next.Add(interval)
		return wait.For(ctx, time.Until(next)) && time.Now().Before(end)
	}
}

// perfStats sum up the writes that succeeded, in seconds, and count the errors.
type perfStats struct {
	n                     int
	sum, squares, slowest float64
	errors                map[string]int
}

func (s *perfStats) add(r writeResult) {
	if r.err != nil {
		if s.errors == nil {
			s.errors = map[string]int{}
		}
		s.errors[r.err.Error()]++
		return
	}
	took := r.took.Seconds()
	s.n++
	s.sum += took
	s.squares += took * took
	s.slowest = max(s.slowest, took)
}

func (s *perfStats) deviation() float64 {
	n := float64(max(s.n, 1))
	return math.Sqrt(max(0, s.squares/n-(s.sum/n)*(s.sum/n)))
}

// printResults prints each result in etcdctl's format.
func (k *check) printResults(s perfStats, rate float64, target int) error {
	out := session.NotesWriter(k.CLI)
	passed := !k.printErrors(s.errors)
	report := func(ok bool, pass, fail string, value any) {
		text := pass
		if !ok {
			text = fail
			passed = false
		}
		fmt.Fprintf(out, text+"\n", value)
	}

	report(rate/float64(target) > 0.9, "PASS: Throughput is %d writes/s", "FAIL: Throughput too low: %d writes/s", int(rate)+1)
	report(s.slowest <= 0.5, "PASS: Slowest request took %fs", "Slowest request took too long: %fs", s.slowest)
	report(s.deviation() <= 0.1, "PASS: Stddev is %fs", "Stddev too high: %fs", s.deviation())

	verdict := "PASS\n"
	failure := error(nil)
	if !passed {
		verdict = "FAIL\n"
		failure = exit.ErrSilent
	}
	return cmp.Or(failure, session.PrintTextOrJSON(k.CLI, verdict, session.Fields{
		"passed": passed, "writes_per_second": rate, "slowest_seconds": s.slowest, "stddev_seconds": s.deviation(),
	}))
}
