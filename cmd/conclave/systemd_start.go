package main

import (
	"fmt"
	"time"
)

const (
	// startStatusInterval is how often systemd is told that a learner waits for its vote.
	startStatusInterval = time.Second
	// startExtension is how long each such message keeps systemd from timing out the start. A unit with a finite
	// TimeoutStartSec= would otherwise kill a learner that serves clients, and delay its promotion.
	startExtension = 30 * time.Second
)

// startNotifier tells systemd how far a member's start has come.
type startNotifier struct {
	notify    func(state string) error
	hasStatus bool
}

// waiting reports why a member that serves is not ready yet. An empty reason withdraws an earlier one.
// Errors are ignored, because the member's log has the reason too.
func (n *startNotifier) waiting(reason string) {
	switch {
	case reason != "":
		_ = n.notify(fmt.Sprintf("STATUS=Waiting for a vote: %s\nEXTEND_TIMEOUT_USEC=%d", reason, startExtension.Microseconds()))
	case n.hasStatus:
		_ = n.notify("STATUS=")
	}
	n.hasStatus = reason != ""
}

// ready reports that the start is complete.
func (n *startNotifier) ready() error {
	n.waiting("")
	return n.notify("READY=1")
}
