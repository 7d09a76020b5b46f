//go:build linux

package conditions

import (
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/test/slowhost"
	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	rowsFlag = flag.String("rows", "", "run the rows whose complete names match this regular expression")
	seedFlag = flag.Uint64("seed", 1, "the seed of the first random row")
	sizeFlag = flag.Uint64("size", 12, "the number of random rows")
	logsFlag = flag.String("logs", "", "keep the members' logs below this directory")
)

const (
	settleTime  = 2 * time.Second  // for a new cluster, before the row
	rowTime     = 20 * time.Second // at least
	quietPeriod = 3 * time.Second  // before and after each action and pause
	downTime    = 6 * time.Second  // of a stopped member
	stopGrace   = 10 * time.Second // from SIGTERM to SIGKILL

	backlogWrites = 3000
)

// TestConditions runs as many rows at a time as -parallel allows.
func TestConditions(t *testing.T) {
	if *rowsFlag == "" {
		testkit.SkipForSuite(t, "conditions", "the comparison needs -rows")
	}
	testkit.Must(t, slowhost.Available())
	conclave := system{program: testproc.Binary(t), tls: true}
	etcd := system{program: testproc.Tool(t, "etcd")}

	rows := selectRows(t)
	lines := make([]string, len(rows))
	t.Cleanup(func() { fmt.Printf("\n%s\n%s\n\n", tableHeader, strings.Join(lines, "\n")) })

	for i, r := range rows {
		t.Run(r.name, func(t *testing.T) {
			t.Parallel()
			lines[i] = compare(t, r, conclave, etcd)
		})
	}
}

func selectRows(t *testing.T) []row {
	pattern, err := regexp.Compile("^(" + *rowsFlag + ")$")
	testkit.Must(t, err)

	rows := slices.Clone(namedRows)
	for i := range *sizeFlag {
		rows = append(rows, randomRow(*seedFlag+i))
	}

	rows = slices.DeleteFunc(rows, func(r row) bool { return !pattern.MatchString(r.name) })
	if len(rows) == 0 {
		t.Fatalf("no row matches %q", *rowsFlag)
	}
	return rows
}

// compare judges a row by the medians of its rounds, and returns its line of the table.
func compare(t *testing.T, r row, conclave, etcd system) string {
	var ourRounds, theirRounds []*result
	for range r.rounds() {
		ours, theirs := measureBoth(t, r, conclave, etcd)
		ourRounds = append(ourRounds, ours)
		theirRounds = append(theirRounds, theirs)
	}

	ours, theirs := summarize(ourRounds), summarize(theirRounds)
	line := tableLine(r, ours, theirs)
	t.Log(line)
	if ours == nil || theirs == nil {
		t.Error("a system has no result")
	} else if measures := clearlyWorse(*ours, *theirs); len(measures) > 0 {
		t.Errorf("conclave is clearly worse than etcd: %s", strings.Join(measures, ", "))
	}
	return line
}

// measureBoth runs both systems at the same time, so that a stall of the machine affects both.
func measureBoth(t *testing.T, r row, conclave, etcd system) (ours, theirs *result) {
	var both sync.WaitGroup
	both.Go(func() {
		t.Run("conclave", func(t *testing.T) { ours = measure(t, r, conclave) })
	})
	both.Go(func() {
		t.Run("etcd", func(t *testing.T) { theirs = measure(t, r, etcd) })
	})
	both.Wait()
	return ours, theirs
}

// A run is one round of a row on one system.
type run struct {
	*cluster
	row    row
	load   *load
	result result
}

func measure(t *testing.T, conditions row, s system) *result {
	c := startCluster(t, s)
	r := &run{cluster: c, row: conditions, load: newLoad(c, conditions.stopped)}
	sessions := r.load.startSessions()
	firstTerm := c.term()

	r.impair()
	r.execute()
	r.heal()

	r.result.elections = c.term() - firstTerm
	r.countRequests()
	for _, s := range sessions {
		if s.lost(t) {
			r.result.lostLeases++
		}
	}

	for _, m := range c.members {
		r.load.verify(m)
	}
	return &r.result
}

// logStep logs a step with its time, to compare with the members' logs.
func (r *run) logStep(format string, args ...any) {
	r.t.Helper()
	r.t.Log(time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// impair applies the conditions that last for the entire row.
func (r *run) impair() {
	r.logStep("start; clients 1 to 3 belong to %s (the leader), %s and %s", r.members[0].Name, r.members[1].Name, r.members[2].Name)
	if r.row.distant {
		r.network.SetLinksOf(r.selected(follower)[0].machine, r.row.link)
	} else {
		r.network.SetLinks(r.row.link)
	}

	for _, m := range r.selected(r.row.slow) {
		m.machine.Disk.SetSyncTime(r.row.syncTime)
	}
}

// execute runs the clients, and meanwhile the row's action and pauses.
func (r *run) execute() {
	if r.row.action == rollingRestart {
		r.interrupt(r.selected(follower)[0], r.writeBacklog)
	}

	end := time.Now().Add(rowTime)
	r.load.startSmallRequests()
	if r.row.large {
		r.load.startLargePuts()
	}
	if !r.row.idle {
		time.Sleep(quietPeriod)
	}

	if r.row.action != "" {
		r.interrupt(r.selected(r.row.stopped)[0], func() { time.Sleep(downTime) })
	}

	for range r.row.pauses {
		r.logStep("pause on %s", r.row.paused)
		for _, m := range r.selected(r.row.paused) {
			m.machine.Disk.Pause(r.row.pause)
		}
		time.Sleep(r.row.pause + quietPeriod)
	}

	time.Sleep(time.Until(end))
	r.load.stop()
}

// interrupt stops a member while meanwhile runs.
func (r *run) interrupt(m *member, meanwhile func()) {
	r.logStep("%s of %s", r.row.action, m.Name)
	switch {
	case !m.Process.Running():
		r.countExit(m)
	case r.row.action == kill:
		m.Process.Kill()
	default:
		if err := m.Process.Stop(stopGrace); err != nil {
			r.logStep("killed %s: %v", m.Name, err)
		}
	}

	meanwhile()

	r.logStep("starting %s", m.Name)
	r.start(m)
	time.Sleep(quietPeriod)
}

// writeBacklog writes one key at a time, so that each needs a log entry.
func (r *run) writeBacklog() {
	for range backlogWrites {
		testkit.UntilNoError(r.t, time.Minute, "a write of the backlog", func() error {
			return r.load.put(r.members[0].client, smallSize, requestTimeout)
		})
	}
}

// heal removes the conditions, restarts members that have exited, and waits until all serve.
func (r *run) heal() {
	r.logStep("end")
	r.network.SetLinks(slowhost.Link{})

	for _, m := range r.members {
		if m.machine.Disk.Syncs() == 0 {
			r.t.Fatalf("no sync of %s was intercepted", m.Name)
		}
		m.machine.Disk.SetSyncTime(0)

		if !m.Process.Running() {
			r.countExit(m)
			r.start(m)
		}
	}
	r.awaitServing()
}

func (r *run) countExit(m *member) {
	r.logStep("%s has exited (%s):\n%s", m.Name, m.Process.Cmd.ProcessState, testproc.Tail(m.Process.Output(), 3))
	r.result.exits++
}

func (r *run) countRequests() {
	for _, s := range r.load.small {
		r.t.Log(s)
		r.result.failed += len(s.failures())
		r.result.longestWait = max(r.result.longestWait, s.longestWait())
	}

	if r.row.large {
		r.t.Log(&r.load.large)
		failed := len(r.load.large.failures())
		r.result.failed += failed
		r.result.largeStored = len(r.load.large.requests) - failed
	}
}
