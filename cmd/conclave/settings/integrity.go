package settings

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/daemon"
)

// integrityFlags say how members verify, repair and compare their data. etcd 3.5's names, which
// kubeadm still writes, mean the same.
func integrityFlags() []Flag {
	initialCheck := func(c *daemon.Config) *bool { return &c.InitialCorruptCheck }
	compactCheck := func(c *daemon.Config) *bool { return &c.CompactHashCheck }
	fullCheckInterval := func(c *daemon.Config) *time.Duration { return &c.CorruptCheckTime }
	compactCheckInterval := func(c *daemon.Config) *time.Duration { return &c.CompactHashCheckTime }
	return []Flag{
		boolFlag("auto-repair", "repair damaged data on this member's disk automatically; damage is detected either way", func(c *daemon.Config) *bool { return &c.AutoRepair }),
		durationFlag("scrub-interval", "interval between background scrubs, which verify the whole database and log; 0 disables them", func(c *daemon.Config) *time.Duration { return &c.ScrubInterval }),
		{Name: "feature-gates", Usage: "feature gates; InitialCorruptCheck=false and CompactHashCheck=false disable consistency checks between members", set: setGates},
		durationFlag("corrupt-check-time", "interval between full consistency checks of the members' data; 0 disables them", fullCheckInterval),
		durationFlag("compact-hash-check-time", "interval between checks for a new compaction, after which the members' hashes are compared", compactCheckInterval),
		{Name: "experimental-enable-lease-checkpoint", Boolean: true, Usage: "same as --feature-gates=LeaseCheckpoint=...", set: setGate("LeaseCheckpoint")},
		{Name: "experimental-enable-lease-checkpoint-persist", Boolean: true, Usage: "same as --feature-gates=LeaseCheckpointPersist=...", set: setGate("LeaseCheckpointPersist")},
		{Name: "experimental-set-member-localaddr", Boolean: true, noop: true, Usage: "same as --feature-gates=SetMemberLocalAddr=...", set: setGate("SetMemberLocalAddr")},
		boolFlag("experimental-initial-corrupt-check", "same as --feature-gates=InitialCorruptCheck=...", initialCheck),
		boolFlag("experimental-compact-hash-check-enabled", "same as --feature-gates=CompactHashCheck=...", compactCheck),
	}
}

// setGate returns the setter for an old flag of etcd that the named feature gate has replaced.
func setGate(name string) func(*daemon.Config, string) error {
	return func(c *daemon.Config, value string) error { return setGates(c, name+"="+value) }
}

// setGates applies the value of --feature-gates, a list of NAME=BOOL.
func setGates(c *daemon.Config, list string) error {
	for gate := range strings.SplitSeq(list, ",") {
		name, value, _ := strings.Cut(gate, "=")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		if name == "" {
			continue
		}

		on, err := strconv.ParseBool(value)
		switch {
		case name == "InitialCorruptCheck" && err == nil:
			c.InitialCorruptCheck = on
		case name == "CompactHashCheck" && err == nil:
			c.CompactHashCheck = on
		case !slices.Contains(append([]string{"InitialCorruptCheck", "CompactHashCheck"}, noopGates...), name):
			return fmt.Errorf("unrecognized feature gate: %s", name)
		case err != nil:
			return errors.New("use " + name + "=true or " + name + "=false")
		}
	}
	return nil
}
