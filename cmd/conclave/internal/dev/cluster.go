package dev

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

const (
	// devGrace is how long a member may take to stop before it is killed.
	devGrace = 10 * time.Second
	// devStableUptime is the uptime after which a member's count of consecutive failures is reset. After devMaxFailures
	// consecutive failures, it is not restarted.
	devStableUptime = 10 * time.Second
	devMaxFailures  = 5
	// devInitialBackoff is before the first restart; it doubles with each failure.
	devInitialBackoff = 500 * time.Millisecond
)

// devCluster keeps the members' processes running.
type devCluster struct {
	out       *devOut
	members   []*devMember
	failed    chan string    // names of members that were given up; never blocks
	allFailed chan struct{}  // closed when every member was given up
	wg        sync.WaitGroup // the restartOnExit goroutines

	mu        sync.Mutex
	numFailed int // members left stopped
	size      int // members started
}

// devMember is one member across restarts of its process. Each has a goroutine that restarts it.
type devMember struct {
	name    string
	program string
	args    []string
	log     string
	pid     atomic.Int64    // of the latest process
	quit    chan struct{}   // closed to stop it
	stopped chan struct{}   // closed when it is stopped or given up
	force   <-chan struct{} // when closed, kill without a grace period; set before quit is closed
}

func newDevCluster(out *devOut) *devCluster {
	return &devCluster{out: out, failed: make(chan string, devMaxMembers), allFailed: make(chan struct{})}
}

// start adds a member and starts it.
func (c *devCluster) start(name string, dir devDir, args []string) error {
	m := &devMember{
		name: name, program: dir.programPath(), args: args, log: dir.logPath(name),
		quit: make(chan struct{}), stopped: make(chan struct{}),
	}
	// The log of the run before is kept beside the new one.
	if err := os.Rename(m.log, dir.oldLogPath(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	p, err := startDevProcess(m.program, m.args, m.log)
	if err != nil {
		return err
	}

	m.pid.Store(int64(p.pid))
	c.members = append(c.members, m)
	c.mu.Lock()
	c.size++
	c.mu.Unlock()
	c.wg.Go(func() { c.restartOnExit(m, p) })
	return nil
}

// pid returns the ID of a member's latest process.
func (c *devCluster) pid(name string) int64 {
	for _, m := range c.members {
		if m.name == name {
			return m.pid.Load()
		}
	}
	return 0
}

// restartOnExit restarts a member that exits unexpectedly, until m.quit is closed or the member has failed too
// often.
func (c *devCluster) restartOnExit(m *devMember, p *devProcess) {
	defer close(m.stopped)
	failures := 0
	for {
		select {
		case <-m.quit:
			m.stopProcess(p, c.out)
			return
		case <-p.exited:
		}

		if time.Since(p.started) > devStableUptime {
			failures = 0
		}
		failures++
		c.out.line(m.name, "%s", p.describeExit())
		c.out.line("", "last log message: %s", lastMessage(m.log))

		var err error
		if p, err = c.restart(m, failures); p == nil {
			if err != nil {
				c.giveUp(m, err)
			}
			return
		}
	}
}

// restart starts a member again after a pause. It returns no process if the
// member is to stop, and an error if the member cannot be started.
func (c *devCluster) restart(m *devMember, failures int) (*devProcess, error) {
	if failures >= devMaxFailures {
		return nil, fmt.Errorf("exited %d times in a row", failures)
	}

	pause := (&wait.Backoff{Min: devInitialBackoff, Max: devStableUptime}).Delay(failures - 1)
	c.out.line("", "restarting in %s; log: %s", pause, m.log)
	select {
	case <-time.After(pause):
	case <-m.quit:
		return nil, nil
	}

	p, err := startDevProcess(m.program, m.args, m.log)
	if err != nil {
		return nil, err
	}
	m.pid.Store(int64(p.pid))
	c.out.line(m.name, "process %d", p.pid)
	return p, nil
}

// giveUp leaves a member stopped, and says how to continue.
func (c *devCluster) giveUp(m *devMember, err error) {
	c.out.line(m.name, "not restarted: %s; see %s for the cause", err, m.log)
	c.out.line("", "after fixing it, press Ctrl-C and run the same command to restart the cluster")
	c.failed <- m.name // never blocks: the buffer has a slot for each member
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.numFailed++; c.numFailed == c.size {
		close(c.allFailed)
	}
}

// stop stops the members one at a time, in the given order. Once hurry is closed, it kills the remaining ones.
func (c *devCluster) stop(order []string, hurry <-chan struct{}) {
	byName := map[string]*devMember{}
	for _, m := range c.members {
		m.force = hurry
		byName[m.name] = m
	}
	for _, name := range order {
		m := byName[name]
		if m == nil {
			continue // dev was stopped before it started this member
		}
		close(m.quit)
		<-m.stopped
	}
	c.wg.Wait()
}

// stopProcess stops a member's process with SIGTERM, and with SIGKILL after the grace period.
func (m *devMember) stopProcess(p *devProcess, out *devOut) {
	began := time.Now()
	p.signal(syscall.SIGTERM)
	select {
	case <-p.exited:
		out.line(m.name, "stopped in %s", time.Since(began).Round(10*time.Millisecond))
		return
	case <-time.After(devGrace):
		out.line(m.name, "did not stop within %s and was killed; last log message: %s", devGrace, lastMessage(m.log))
	case <-m.force:
		out.line(m.name, "killed")
	}
	p.signal(syscall.SIGKILL)
	<-p.exited // SIGKILL cannot be ignored
}
