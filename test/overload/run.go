package overload

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/test/testproc"
)

// Options select the loads of a run.
type Options struct {
	Seed     uint64
	Duration time.Duration // of all rounds together; every load runs once, even if that takes longer
	Loads    []string      // empty for all
	DataMB   int           // what is stored for the lists, at least 3; the largest list has 300 MB
}

type suite struct {
	*cluster
	witnesses []*witness
	writes    *testproc.Load
	tallies   map[string]*tally // by the name of the load
}

// Run overloads the target. It fails the test only if the run is not valid, as when a load never reached a member.
// If ctx is done, the loads end early.
func Run(ctx context.Context, t testing.TB, target Target, o Options) *Result {
	selected, err := selectLoads(o.Loads)
	if err != nil {
		t.Fatal(err)
	}
	if o.DataMB < 3 {
		t.Fatalf("the lists need at least 3 MB of data, not %d", o.DataMB)
	}

	s := startSuite(newCluster(t, target, o.DataMB), selected)
	result := &Result{}
	if err := s.runRounds(ctx, plan(o.Seed, selected, len(s.Members), o.Duration), selected); err != nil {
		t.Errorf("the run ended early: %v", err)
	}
	s.writes.Stop()

	for _, l := range selected {
		s.reviewLoad(result, l)
	}

	acknowledged := s.writes.Acknowledged()
	failures := s.writes.Failures()
	result.Writes = Count{Failed: len(failures), Total: len(failures) + len(acknowledged)}
	if len(failures) > 0 {
		t.Logf("the last failure of the well-behaved client: %v", failures[len(failures)-1])
	}

	for _, w := range s.witnesses {
		w.verify(result, acknowledged)
	}
	return result
}

func startSuite(c *cluster, selected []load) *suite {
	c.must(c.fill(listPrefix, c.dataMB))
	s := &suite{cluster: c, tallies: map[string]*tally{}}
	for _, l := range selected {
		s.tallies[l.name()] = &tally{}
	}
	var writers []testproc.Writer
	for member := range c.Members {
		w := startWitness(c, member)
		s.witnesses = append(s.witnesses, w)
		writers = append(writers, testproc.Put(w.client, requestTimeout))
	}
	s.writes = testproc.StartLoad(100*time.Millisecond, writers...)
	c.t.Cleanup(s.writes.Stop)
	return s
}

func (s *suite) supports(l load) bool { return !s.Etcd || !l.conclaveOnly }

func (s *suite) missing(l load) bool {
	return s.supports(l) && s.tallies[l.name()].reached() < l.minimum
}

// runRounds runs the plan. A load that the others crowded out then gets a round of its own.
func (s *suite) runRounds(ctx context.Context, rounds []round, selected []load) error {
	for _, r := range rounds {
		if err := s.runRound(ctx, r); err != nil {
			return err
		}
	}
	for _, l := range selected {
		if !s.missing(l) {
			continue
		}
		alone := round{length: 2 * time.Second, steps: []step{{load: l}}, until: func() bool { return !s.missing(l) }}
		if err := s.runRound(ctx, alone); err != nil {
			return err
		}
	}
	return nil
}

func (s *suite) runRound(ctx context.Context, r round) error {
	leader := s.leader()
	var jobs []*job
	for _, step := range r.steps {
		member := (leader + step.follower) % len(s.Members)
		j := &job{load: step.load, cluster: s.cluster, member: member, tally: s.tallies[step.load.name()]}
		if err := j.setUp(); err != nil {
			return fmt.Errorf("prepare %s: %w", j.name(), err)
		}
		jobs = append(jobs, j)
	}

	s.t.Logf("%s m%d leads; %v", time.Now().Format(time.TimeOnly), leader+1, r)
	loading, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for i, j := range jobs {
		running.Go(func() {
			if s.supports(j.load) && wait.For(loading, r.steps[i].delay) {
				j.run(j, loading)
			}
		})
	}

	r.awaitEnd(ctx)
	cancel()
	running.Wait()

	if err := s.compact(s.watchedRevision()); err != nil {
		return fmt.Errorf("compact after a round: %w", err)
	}
	return context.Cause(ctx)
}

func (r round) awaitEnd(ctx context.Context) {
	if !wait.For(ctx, r.length) || r.until == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, longRound)
	defer cancel()
	for range wait.Every(ctx, 100*time.Millisecond) {
		if r.until() {
			return
		}
	}
}

// watchedRevision returns a revision up to which the well-behaved watches need no history.
func (s *suite) watchedRevision() int64 {
	revision := max(1, s.writes.Acknowledged().Revision())
	for _, w := range s.witnesses {
		revision = min(revision, w.revision.Load())
	}
	return revision
}

func (s *suite) reviewLoad(result *Result, l load) {
	outcomes := s.tallies[l.name()]
	if s.missing(l) {
		s.t.Errorf("%s did not run: %d operations must be served or refused, but got %v", l.name(), l.minimum, outcomes)
	} else if s.supports(l) {
		s.t.Logf("%-26s %v", l.name(), outcomes)
	}
	if outcomes.lockedOut > 0 {
		result.problemf("%d logins with the right password were locked out", outcomes.lockedOut)
	}
}
