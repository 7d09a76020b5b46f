package raftstore

import (
	"context"
	"sync"
	"testing/synctest"
	"time"
)

// play runs the schedule, then ends all faults and waits until the cluster works again. It
// returns the first failure.
func (s *simulation) play() error {
	defer s.watchFatal()()
	for _, m := range s.members {
		s.start(m.id)
	}

	began := time.Now()
	for _, step := range s.schedule.steps {
		if !s.sleepUntil(began.Add(step.at)) {
			break
		}
		s.do(step)
		s.quiesce()
	}

	if s.history.failure() == nil {
		s.recover()
	}
	s.terminateAll()
	return s.history.failure()
}

// sleepUntil returns false after a failure.
func (s *simulation) sleepUntil(at time.Time) bool {
	timer := time.NewTimer(time.Until(at))
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-s.history.failing:
		return false
	}
}

// quiesce waits until all goroutines wait, and then checks the cluster.
func (s *simulation) quiesce() {
	synctest.Wait()
	s.check()
}

// watchFatal ends the processes that report that they must end, until the returned function is
// called.
func (s *simulation) watchFatal() (end func()) {
	var work sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	work.Go(func() { s.terminateFailed(ctx) })
	return func() {
		cancel()
		work.Wait()
	}
}

func (s *simulation) terminateFailed(ctx context.Context) {
	for {
		select {
		case run := <-s.fatal:
			s.crash(run, false)
		case <-ctx.Done():
			return
		}
	}
}

// findRun returns the process that a step is about, nil if there is none.
func (s *simulation) findRun(id uint64) *simRun {
	for _, run := range s.runs() {
		lead, _ := run.node.Leadership()
		if id == run.id || (id == currentLeader && lead.Leader == run.id) {
			return run
		}
	}
	return nil
}

// do performs one step of the schedule. Steps that concern a single process go to doMember.
func (s *simulation) do(step simStep) {
	s.log.Info().Stringer("step", step).Msg("---")
	run := s.findRun(step.a)
	id := step.a
	if run != nil {
		id = run.id
	}

	switch step.kind {
	case stepHeal:
		s.net.heal()
		if step.x < 0.5 {
			s.net.reset(0, 0)
		}
		return
	case stepStart:
		for _, m := range s.members {
			s.start(m.id)
		}
		return
	case stepRelease:
		for _, r := range s.runs() {
			r.disk.release()
		}
		return
	case stepKillAll:
		for _, r := range s.runs() {
			s.crash(r, step.x < 0.5)
		}
		return
	case stepLossy:
		s.setAllLinks(linkFault{drop: step.x / 10, replay: 0.1, delay: 40 * time.Millisecond})
		return
	case stepSlowNet:
		s.setAllLinks(linkFault{delay: time.Duration(step.x * float64(simElection))})
		return
	case stepMove, stepAdd, stepAddLearner, stepPromote, stepUpdate, stepRemove:
		if lead := s.findRun(currentLeader); lead != nil {
			lead.clients.Go(func() { lead.requestChange(step) })
		}
		return
	}

	if run == nil {
		return
	}
	s.doMember(step, run, id)
}

func (s *simulation) doMember(step simStep, run *simRun, id uint64) {
	switch step.kind {
	case stepCut:
		s.net.cut(id, step.b)
		if step.x < 0.5 {
			s.net.reset(id, step.b)
		}
	case stepCutOneWay:
		s.net.set(id, step.b, linkFault{cut: true})
	case stepIsolate:
		for _, m := range s.members {
			s.net.isolate(id, m.id)
		}
		if step.x < 0.5 {
			s.net.reset(id, 0)
		}
	case stepReset:
		s.net.reset(id, 0)
	case stepRepeat:
		s.net.replayFrames(id, step.b)
	case stepKill:
		s.crash(run, false)
	case stepPower:
		s.crash(run, true)
	case stepTrap:
		run.disk.crashAtWrite(int(step.b))
	case stepStop:
		s.stop(run)
	case stepSlowDisk:
		run.disk.setDelay(time.Duration(step.x * float64(simElection)))
	case stepHang:
		run.disk.hang()
	case stepFault:
		run.disk.failNext()
	case stepTrapInstall:
		run.crashAfterInstallSteps.Store(int64(step.b))
	case stepCommit:
		run.machine.commit()
	}
}

// requestChange asks a leader to move leadership or to change the membership. The committed entries show
// the outcome.
func (r *simRun) requestChange(step simStep) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*simElection)
	defer cancel()
	change := Change{ID: step.a, PeerURLs: []string{memURL(step.a)}}
	switch step.kind {
	case stepMove:
		_ = r.node.MoveLeader(ctx, step.a)
		return
	case stepAdd:
		change.Op = OpAdd
	case stepAddLearner:
		change.Op = OpAddLearner
	case stepPromote:
		change.Op = OpPromote
	case stepRemove:
		change.Op = OpRemove
	case stepUpdate:
		change.Op = OpUpdate
		if step.b == 1 { // and a URL at which nobody answers
			change.PeerURLs = append([]string{memURL(99)}, change.PeerURLs...)
		}
	}

	if change.Op == OpAdd || change.Op == OpAddLearner {
		m := r.sim.member(step.a)
		m.mu.Lock()
		m.spare = false
		m.mu.Unlock()
	}

	index, conf := r.node.Membership()
	// Keep at least two members.
	if change.Op == OpRemove && len(conf.Servers) < 3 {
		return
	}
	_, err := r.node.Change(ctx, index, change)
	r.sim.history.recordChange(r, change, err)
}

func (s *simulation) setAllLinks(fault linkFault) {
	for _, a := range s.members {
		for _, b := range s.members {
			s.net.set(a.id, b.id, fault)
		}
	}
}

// simRecovery is the longest time that a cluster without faults may take until it answers. Lost
// frames and silent connections are noticed after five seconds.
const simRecovery = 30 * time.Second

// recover ends all faults, and expects every member to work again.
func (s *simulation) recover() {
	s.log.Info().Msg("--- recover")
	s.net.heal()
	for _, d := range s.disks() {
		d.release()
		d.clear()
	}
	// One schedule in eight keeps its connections, so that the members must detect the broken ones themselves.
	if s.schedule.seed%8 != 0 {
		s.net.reset(0, 0)
	}

	// The cluster has recovered when a new write is acknowledged, and every member has applied it.
	deadline := time.Now().Add(simRecovery)
	ackedBefore := s.history.countAcked()
	targetIndex := uint64(0)
	for s.history.failure() == nil {
		if time.Now().After(deadline) {
			s.history.fail("no recovery within %v of the last fault", simRecovery)
			return
		}

		for _, m := range s.members {
			s.start(m.id) // again, if a fault came late
		}
		if targetIndex == 0 && s.history.countAcked() > ackedBefore {
			targetIndex = s.history.beginRead()
		}

		s.quiesce()
		if targetIndex > 0 && s.allApplied(targetIndex) {
			return
		}
		s.sleepUntil(time.Now().Add(20 * time.Millisecond))
	}
}

// allApplied reports whether every member has reached index. Those that were
// removed, and those whose addition was not committed, need not.
func (s *simulation) allApplied(index uint64) bool {
	for _, server := range s.committedMembership().Servers {
		m := s.member(server.Id)
		m.mu.Lock()
		run := m.run
		m.mu.Unlock()
		if run == nil || run.machine.Applied() < index {
			return false
		}
	}
	return true
}

// terminateAll ends every goroutine, and compares the states of the members.
func (s *simulation) terminateAll() {
	for _, run := range s.runs() {
		run.disk.release()
		s.stop(run)
	}
	synctest.Wait() // terminateFailed may be about to add a ghost
	s.shutdowns.Wait()
	s.quiesce()
	s.states.remove()
}
