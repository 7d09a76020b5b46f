package main

import (
	"context"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"

	"github.com/conclave-kv/conclave/cmd/conclave/commands"
)

// watchdogInterval returns half of the unit's WatchdogSec=, or 0 if there is no watchdog.
func watchdogInterval() time.Duration {
	timeout, _ := systemd.SdWatchdogEnabled(false) // an invalid value disables it
	if timeout == 0 {
		return 0
	}
	return max(timeout/2, time.Millisecond)
}

// pingWatchdog tells systemd that this process works, while it does and until ctx ends. It
// ignores errors, because the next message may arrive.
func pingWatchdog(ctx context.Context, alive func(context.Context) bool) {
	every := watchdogInterval()
	if every == 0 {
		return
	}
	tick := time.Tick(every)
	for {
		if alive(ctx) {
			_ = commands.NotifySystemd(systemd.SdNotifyWatchdog)
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}
