//go:build linux

package damage_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/conclave-kv/conclave/internal/base/wait"
	"github.com/conclave-kv/conclave/test/testproc"
)

// The outcomes of a fault, apart from "repaired: KIND". Those in capitals are failures.
const (
	outcomeHarmless     = "harmless"
	outcomeLost         = "lost and named"
	outcomeSafeStop     = "safe stop"
	outcomeTwoLogs      = "safe stop: two logs" // a good copy may exist, but no majority can prove it
	outcomeWrongAnswer  = "WRONG ANSWER"
	outcomeSpread       = "SPREAD"
	outcomeNotRecovered = "NOT RECOVERED"
	outcomeCrash        = "CRASH"
	outcomeTestError    = "TEST ERROR"
)

// stopTimeout is how long a cluster that need not recover may try.
const stopTimeout = 8 * time.Second

// trial is one case in progress.
type trial struct {
	*template
	plan    plan
	load    load
	floor   int64 // the oldest revision that remains readable throughout the case
	probes  map[string]probe
	victims []*member

	mu      sync.Mutex
	suspect []*mvccpb.KeyValue // the current versions of the damaged keys
	wrong   error              // the first wrong answer

	repairs map[*member][]string
	lost    bool
}

// result has an outcome for each fault of the plan.
type result struct {
	plan
	outcomes []string
	detail   string
}

func (r result) failed() bool { return r.outcomes[0] == strings.ToUpper(r.outcomes[0]) }

func (t *template) run(ctx context.Context, p plan) result {
	c := &trial{template: t, plan: p, floor: t.compacted, load: load{written: map[int64]uint64{}}, repairs: map[*member][]string{}}
	if p.maintenance == "compact" {
		c.floor = (t.compacted + t.lastRevision()) / 2
	}
	c.probes = t.probes(c.floor)
	c.probes["newest writes"] = c.load.checkNewest
	c.probes["watch of writes"] = c.load.checkHistory(t.lastRevision() + 1)

	defer t.shutDown()
	var unrecovered error
	err := catch(func() { unrecovered = c.execute(ctx) })

	r := result{plan: p}
	outcome, cause := c.outcome(err, unrecovered)
	for i, f := range p.faults {
		faultOutcome := outcome
		if i < len(c.victims) {
			r.detail += fmt.Sprintf("\n  %s: %v", c.victims[i].Name, f)
			if kinds := c.repairs[c.victims[i]]; faultOutcome == outcomeHarmless && len(kinds) > 0 {
				faultOutcome = "repaired: " + strings.Join(kinds, "+")
			}
		}
		r.outcomes = append(r.outcomes, faultOutcome)
	}

	if cause != nil {
		r.detail += fmt.Sprintf("\n  %v", cause)
	}
	return r
}

// execute damages the victims, and returns nil if the cluster has recovered.
func (c *trial) execute(ctx context.Context) error {
	c.reset()
	c.connect()
	first := c.leader
	if c.plan.state != clusterStopped {
		c.start(c.members)
		must(testproc.Poll(*timeout, func() error { return c.forEachMember(func(m *member) error { return c.write(ctx, m, nil) }) }))
		first = c.findLeader(ctx)
	}

	// The victims are consecutive members, starting at the leader or at the member after it.
	i := slices.Index(c.members, first)
	twoFollowers := c.plan.victims == twoMembers && c.plan.seed/8%2 == 0
	if c.plan.victims == follower || twoFollowers {
		i++
	}
	for n := range c.plan.faults {
		c.victims = append(c.victims, c.members[(i+n)%c.size])
	}

	stopClients := c.startClients(ctx)
	defer stopClients()
	c.damage()
	c.exerciseVictims(ctx)

	if err := c.await(func() error { return c.forEachMember(func(m *member) error { return c.write(ctx, m, nil) }) }); err != nil {
		return err
	}
	if err := c.await(c.scrubbedTwice()); err != nil {
		return err
	}

	stopClients()
	err := c.await(func() error { return c.checkRecovered(ctx) })
	if err == nil && c.plan.restarts {
		halt(syscall.SIGTERM, c.victims...)
		c.start(c.victims)
		err = c.await(func() error { return c.checkRecovered(ctx) })
	}

	if err == nil && c.lost {
		err = c.await(func() error { return c.overwrite(ctx) })
	}
	return err
}

func (c *trial) start(members []*member) {
	for _, m := range members {
		must(m.Start())
	}
}

func (c *trial) forEachMember(try func(*member) error) error {
	for _, m := range c.members {
		if err := try(m); err != nil {
			return err
		}
	}
	return nil
}

func (c *trial) damage() {
	state := c.plan.state
	if state != clusterStopped {
		time.Sleep(time.Duration(150+c.plan.seed*37%200) * time.Millisecond) // a commit or two of the load
	}
	switch state {
	case stopped:
		halt(syscall.SIGTERM, c.victims...)
	case killed:
		halt(syscall.SIGKILL, c.victims...)
	}

	for i, m := range c.victims {
		f := &c.plan.faults[i]
		if inject := func() { must(f.Inject(m.DataDir, c.images[m])) }; state == running {
			m.whilePaused(inject)
		} else {
			inject()
		}

		c.mu.Lock()
		c.suspect = append(c.suspect, slices.DeleteFunc(c.keysAt(c.lastRevision()), func(kv *mvccpb.KeyValue) bool { return string(kv.Key) != string(dataKey.Find(f.Hit.Value)) })...)
		c.mu.Unlock()
	}

	switch state {
	case clusterStopped:
		c.start(c.members)
	case stopped, killed:
		c.start(c.victims)
	}
}

// exerciseVictims uses the victims as soon as they respond, so that requests can find the damage before the scrub.
func (c *trial) exerciseVictims(ctx context.Context) {
	for _, m := range c.victims {
		testproc.Poll(time.Second, func() error { return c.try(ctx, m, "range of keys", c.probes["range of keys"]) })
		requestCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		switch c.plan.maintenance { // these may fail
		case "compact":
			m.kv().Compact(requestCtx, &pb.CompactionRequest{Revision: c.floor})
		case "defragment":
			m.maintenance().Defragment(requestCtx, &pb.DefragmentRequest{})
		}
		for _, name := range slices.Sorted(maps.Keys(c.probes)) {
			c.try(requestCtx, m, name, c.probes[name])
		}
		cancel()
	}
}

// try runs a probe, and records a wrong answer. The default deadline is requestTimeout.
func (c *trial) try(ctx context.Context, m *member, name string, p probe) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, requestTimeout)
		defer cancel()
	}

	err := classifyError(p(ctx, m))
	if err == nil {
		return nil
	}

	err = fmt.Errorf("%s: %s: %w", m.Name, name, err)
	c.mu.Lock()
	defer c.mu.Unlock()
	if errors.Is(err, errWrongAnswer) && c.wrong == nil {
		c.wrong = err
	}
	return err
}

func (c *trial) write(ctx context.Context, m *member, condition *mvccpb.KeyValue) error {
	return c.try(ctx, m, "write", func(ctx context.Context, m *member) error { return c.load.write(ctx, m, condition) })
}

// startClients starts a writer and a reader for each member.
func (c *trial) startClients(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var clients sync.WaitGroup
	every := func(interval time.Duration, f func()) {
		clients.Go(func() {
			for f(); wait.For(ctx, interval); {
				f()
			}
		})
	}

	names := slices.Sorted(maps.Keys(c.probes))
	current := c.keysAt(c.lastRevision())
	for i, m := range c.members {
		reads := rand.New(rand.NewPCG(c.plan.seed, uint64(10+i)))
		writes := rand.New(rand.NewPCG(c.plan.seed, uint64(20+i)))
		every(300*time.Millisecond, func() {
			name := pick(reads, names...)
			c.try(ctx, m, name, c.probes[name])
		})
		every(100*time.Millisecond, func() {
			var condition *mvccpb.KeyValue
			if c.plan.compares {
				c.mu.Lock()
				condition = pick(writes, append([]*mvccpb.KeyValue{pick(writes, current...)}, c.suspect...)...)
				c.mu.Unlock()
			}
			c.write(ctx, m, condition)
		})
	}

	return func() {
		cancel()
		clients.Wait()
	}
}

// await waits until try succeeds, a member has stopped, or an answer was wrong.
func (c *trial) await(try func() error) error {
	var fatalErr error
	start := time.Now()
	mayStop := !c.plan.recoverable()

	err := testproc.Poll(*timeout, func() error {
		fatalErr = c.forEachMember(func(m *member) error {
			if m.hasExited() {
				return fmt.Errorf("%s exited: %s", m.Name, lastLine(m.log()))
			}
			if mayStop && time.Since(start) > stopTimeout {
				if err := m.reportsDamage(); err != nil {
					return err
				}
			}
			return c.firstWrong()
		})

		if fatalErr != nil {
			return nil // stop polling
		}
		return try()
	})
	return errors.Join(fatalErr, err)
}

func (c *trial) firstWrong() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.wrong
}

func lastLine(log string) string {
	log = strings.TrimSpace(log)
	return log[strings.LastIndexByte(log, '\n')+1:]
}

// scrubbedTwice returns a condition: each victim has completed a scrub that began after this call.
func (c *trial) scrubbedTwice() func() error {
	// Collect three distinct completion times: the initial one, that of a scrub that may already be running, and the next.
	seen := map[*member][]float64{}
	return func() (err error) {
		for _, m := range c.victims {
			if c.etcd || len(seen[m]) == 3 {
				continue
			}
			h, healthErr := m.health()
			if healthErr == nil && !slices.Contains(seen[m], h.scrubbed) {
				seen[m] = append(seen[m], h.scrubbed)
			}
			if len(seen[m]) < 3 {
				err = errors.Join(healthErr, fmt.Errorf("%s does not complete a scrub", m.Name))
			}
		}
		return err
	}
}

// checkRecovered returns nil if all members are ready and have the same data, and every probe succeeds or
// needs a lost value.
func (c *trial) checkRecovered(ctx context.Context) error {
	if err := c.forEachMember(func(m *member) error { _, err := m.get("/readyz"); return err }); err != nil {
		return err
	}

	c.lost = false
	hashes := map[string]bool{}
	err := c.forEachMember(func(m *member) error {
		for _, name := range slices.Sorted(maps.Keys(c.probes)) {
			requestCtx, cancel := context.WithTimeout(ctx, *timeout/2) // some probes make a dozen requests
			err := c.try(requestCtx, m, name, c.probes[name])
			cancel()
			if err != nil && (c.plan.recoverable() || !namesLostKey(err)) {
				return err
			}
			c.lost = c.lost || err != nil
		}
		if c.lost {
			return c.checkUndamagedKeys(ctx, m)
		}

		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		hash, err := m.maintenance().HashKV(ctx, &pb.HashKVRequest{Revision: slices.Max(slices.Collect(maps.Keys(c.load.known())))})
		if hashes[fmt.Sprint(hash.GetHash(), hash.GetCompactRevision())] = true; err != nil {
			return fmt.Errorf("%s: HashKV: %w", m.Name, err)
		}

		alarms, err := m.maintenance().Alarm(ctx, &pb.AlarmRequest{})
		if len(hashes) > 1 || len(alarms.GetAlarms()) > 0 {
			return fmt.Errorf("%s: hashes %v, alarms %v", m.Name, hashes, alarms.GetAlarms())
		}
		return err
	})
	if err != nil {
		return err
	}

	return c.forEachMember(c.readRepairs)
}

func (c *trial) readRepairs(m *member) error {
	h, err := m.health()
	c.repairs[m] = slices.Compact(slices.Sorted(slices.Values(append(h.repairs, c.repairs[m]...))))
	return err
}

var lostKey = regexp.MustCompile(`(?s)lost.*(data|load)/\d|(data|load)/\d.*lost`)

func namesLostKey(err error) bool { return lostKey.MatchString(err.Error()) }

// checkUndamagedKeys reads every version alone. Only those that a fault has destroyed may be lost.
func (c *trial) checkUndamagedKeys(ctx context.Context, m *member) error {
	missing := 0
	for _, kv := range c.readable(c.floor) {
		err := c.try(ctx, m, "get", checkRange(&pb.RangeRequest{Key: kv.Key, Revision: max(c.floor, kv.ModRevision), Serializable: true}, kv))
		if err == nil {
			continue
		}
		if missing++; status.Code(err) != codes.DataLoss || !strings.Contains(err.Error(), string(kv.Key)) || missing > len(c.plan.faults[0].Destroyed) {
			return err
		}
	}
	return nil
}

// overwrite follows the advice for lost keys: after a put, every member serves the key again.
func (c *trial) overwrite(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return catch(func() {
		for _, kv := range c.suspect {
			mustValue(c.members[0].kv().Put(ctx, &pb.PutRequest{Key: kv.Key, Value: kv.Value}))
			for _, m := range c.members {
				mustValue(m.kv().Range(ctx, &pb.RangeRequest{Key: kv.Key}))
			}
		}
	})
}

var crashPattern = regexp.MustCompile(`(?m)^(panic: |fatal error: |unexpected fault address|SIG[A-Z]+: ).*`)

// outcome returns the outcome of the case, and its cause.
func (c *trial) outcome(testErr, unrecovered error) (string, error) {
	if err := c.firstWrong(); err != nil {
		return outcomeWrongAnswer, err
	}
	for _, m := range c.members {
		if line := crashPattern.FindString(m.log()); line != "" {
			return outcomeCrash, fmt.Errorf("%s: %s", m.Name, line)
		}
	}
	if testErr != nil {
		return outcomeTestError, testErr
	}

	halted := false
	for _, m := range c.members {
		if unrecovered != nil {
			err := m.reportsDamage()
			halted = halted || m.hasExited() || err != nil
			unrecovered = errors.Join(unrecovered, err)
			c.readRepairs(m)
		}
		if !slices.Contains(c.victims, m) && (m.hasExited() || len(c.repairs[m]) > 0) {
			return outcomeSpread, fmt.Errorf("%s was not damaged; repairs %v; %s", m.Name, c.repairs[m], lastLine(m.log()))
		}
	}

	switch {
	case unrecovered == nil && c.lost:
		return outcomeLost, nil
	case unrecovered == nil:
		return outcomeHarmless, nil
	case !halted || c.plan.recoverable():
		return outcomeNotRecovered, unrecovered
	case damagedLogs(c.plan.faults) > 1:
		return outcomeTwoLogs, unrecovered
	}
	return outcomeSafeStop, unrecovered
}
