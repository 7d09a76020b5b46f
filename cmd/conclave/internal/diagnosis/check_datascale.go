package diagnosis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/base/term"
)

const scaleKVSize = 512 // bytes of a key, and of a value

// scaleLoad is a number of keys, and how many clients write them.
type scaleLoad struct{ keys, clients int }

var scaleLoads = map[string]scaleLoad{"s": {10_000, 50}, "m": {100_000, 200}, "l": {1_000_000, 500}, "xl": {3_000_000, 1000}}

func checkDatascaleCommand() *cli.Command {
	return &cli.Command{
		Name:  "datascale",
		Usage: "Measure the memory that a member needs for a workload",
		Description: "Writes key-value pairs of 1 KiB: 10,000 with --load s, 100,000 with m, 1 million with l, 3 million with xl. Prints the\n" +
			"memory growth of the first endpoint, according to its /metrics. The load affects other clients.",
		Flags:  checkFlags("/etcdctl-check-datascale/"),
		Action: runCheckDatascale,
	}
}

func runCheckDatascale(c *cli.Context) error {
	load, err := loadOf(c, scaleLoads)
	if err != nil {
		return err
	}
	return withCheck(c, load.clients, func(ctx context.Context, k *check) error {
		before, err := k.memory("before")
		if err != nil {
			return err
		}

		fmt.Fprintf(session.NotesWriter(c), "Start data scale check for work load [%d key-value pairs, %d bytes per key-value, %d concurrent clients].\n",
			load.keys, 2*scaleKVSize, load.clients)
		failed := map[string]int{}
		done := int64(0)
		left := load.keys
		p := term.NewProgress(c.App.ErrWriter, "writing")
		k.write(ctx, scaleKVSize, scaleKVSize, func() bool { left--; return left >= 0 }, func(r writeResult) {
			if r.err != nil {
				failed[r.err.Error()]++
			}
			done++
			p.Update(done*2*scaleKVSize, int64(load.keys)*2*scaleKVSize)
		})
		p.Done()

		after, err := k.memory("after")
		if err := errors.Join(err, k.clean(), ctx.Err()); err != nil {
			return err
		}

		if k.printErrors(failed) {
			return cmp.Or(session.PrintTextOrJSON(c, "", session.Fields{"passed": false}), exit.ErrSilent)
		}
		text := fmt.Sprintf("PASS: Approximate system memory used : %.2f MB.\n", (after-before)/(1<<20))
		return session.PrintTextOrJSON(c, text, session.Fields{"passed": true, "memory_bytes": int64(after - before)})
	})
}

// memory returns the memory of the first endpoint's process, in bytes.
func (k *check) memory(when string) (float64, error) {
	const name = "process_resident_memory_bytes"
	ctx, cancel := k.Timeout()
	defer cancel()
	for line := range strings.Lines(string(k.Metrics(ctx, k.Endpoints[0]))) {
		if text, ok := strings.CutPrefix(line, name+" "); ok {
			return strconv.ParseFloat(strings.TrimSpace(text), 64)
		}
	}
	return 0, fmt.Errorf("could not read %s from %s/metrics %s the put operations: the first of --endpoints must serve metrics", name, k.Endpoints[0], when)
}
