//go:build linux

package lifecycle_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/test/testproc"
)

type step struct {
	*action
	target string
}

type sequence []step

func (s step) String() string { return strings.TrimSpace(s.name + " " + s.target) }

func (s sequence) String() string {
	var steps []string
	for _, st := range s {
		steps = append(steps, st.String())
	}
	return strings.Join(steps, "; ")
}

// parseSequence reads what sequence.String prints.
func parseSequence(text string) (s sequence, err error) {
	for part := range strings.SplitSeq(text, ";") {
		name, target, _ := strings.Cut(strings.TrimSpace(part), " ")
		i := slices.IndexFunc(actions, func(a action) bool { return a.name == name })
		if i < 0 || !actions[i].acceptsTarget(target) {
			return nil, fmt.Errorf("unknown step %q: see the table in actions_test.go", part)
		}
		s = append(s, step{&actions[i], target})
	}
	return s, nil
}

// acceptsTarget reports whether target is valid for the action. An action without targets accepts only "".
func (a *action) acceptsTarget(target string) bool {
	if a.targets == nil {
		return target == ""
	}
	return slices.Contains(a.targets, target)
}

// source returns the next step that the model allows, or false at the end.
type source func(*model) (step, bool)

// random chooses the given number of steps, and then repairs until the cluster has a quorum. Every
// third seed uses autopilot, every second one continuous backup, and two in five use logins. Favored
// actions have five times their weight, and are open to all seeds.
func random(seed uint64, steps int, favored []string) source {
	r := rand.New(rand.NewPCG(seed, 0))
	return func(m *model) (step, bool) {
		steps--
		var choices []step
		for i := range actions {
			a := &actions[i]
			targets := []string{""}
			if a.targets != nil {
				targets = slices.Clone(a.targets)
			}

			weight := a.weight
			disabledBySeed := (a.enablesAutopilot && seed%3 != 0) || (a.enablesBackup && seed%2 != 0) || (a.enablesLogins && seed%5 > 1)
			if slices.Contains(favored, a.name) {
				weight *= 5
			} else if disabledBySeed {
				continue
			}

			targets = slices.DeleteFunc(targets, func(target string) bool { return !a.possible(m, target) })
			if len(targets) > 0 && (steps >= 0 || (a.restoresQuorum && !m.quorum())) {
				choices = append(choices, slices.Repeat([]step{{a, targets[r.IntN(len(targets))]}}, weight)...)
			}
		}

		if len(choices) == 0 {
			return step{}, false
		}
		return choices[r.IntN(len(choices))], true
	}
}

// replay returns the steps of s. It skips those that the model does not allow.
func replay(s sequence) source {
	return func(m *model) (step, bool) {
		for len(s) > 0 {
			next := s[0]
			if s = s[1:]; next.possible(m, next.target) {
				return next, true
			}
		}
		return step{}, false
	}
}

type result struct {
	steps      sequence
	violation  *violation // nil if all invariants held
	transcript []string
	logs       string
}

// runSequence runs a sequence in a new world, and checks the invariants after every step.
func runSequence(s setup, next source) (r result) {
	dir, err := os.MkdirTemp("", "lifecycle-")
	if err != nil {
		return result{violation: &violation{testError, err.Error()}}
	}

	w := newWorld(s, dir)
	defer func() {
		p := recover()
		w.close()
		r.transcript = w.transcript
		if r.violation, _ = p.(*violation); r.violation != nil {
			for _, h := range slices.Concat(w.hosts, w.extras) {
				if out := h.process.Output(); out != "" {
					r.logs += fmt.Sprintf("%s:\n%s\n", h.name, testproc.Tail(out, 4))
				}
			}
		}

		if r.violation != nil && *keep {
			r.logs += "files: " + dir
		} else {
			os.RemoveAll(dir)
		}
		if p != nil && r.violation == nil {
			panic(p)
		}
	}()

	for st, ok := next(&w.model); ok; st, ok = next(&w.model) {
		r.steps = append(r.steps, st)
		w.record("# %v", st)
		st.do(w, st.target)
		w.step = len(r.steps)
		w.check()
	}
	return r
}

// shrink removes steps for as long as the same invariant is violated, or until the deadline. It
// tries long runs of steps first, and several candidates at a time.
func shrink(failed result, deadline time.Time, run func(sequence) result) result {
	const atOnce = 4
	for size := max(len(failed.steps)/2, 1); size > 0; size /= 2 {
		// The first step forms the cluster, and the last one fails.
		for end := len(failed.steps) - 1; end > 1 && time.Now().Before(deadline); {
			var results [atOnce]result
			var running sync.WaitGroup
			// Each candidate omits another run of up to size steps, counting back from end.
			for i := range results {
				if to := end - i*size; to > 1 {
					candidate := slices.Delete(slices.Clone(failed.steps), max(to-size, 1), to)
					running.Go(func() { results[i] = run(candidate) })
				}
			}
			running.Wait()

			i := slices.IndexFunc(results[:], func(r result) bool {
				return r.violation != nil && r.violation.invariant == failed.violation.invariant
			})
			if i < 0 {
				end -= atOnce * size
				continue
			}

			failed = results[i]
			end = min(end-(i+1)*size, len(failed.steps)-1)
		}
	}
	return failed
}

func (r result) String() string {
	return fmt.Sprintf("violated: %s\n%s\n\nto repeat: go test ./test/lifecycle -v -replay '%v'\n\n%s\n\n%s",
		r.violation.invariant, r.violation.detail, r.steps, strings.Join(r.transcript, "\n"), r.logs)
}
