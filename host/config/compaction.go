package config

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/conclave-kv/conclave/internal/base/duration"
	"github.com/conclave-kv/conclave/member"
)

// The values of Config.AutoCompactionMode.
const (
	compactPeriodic = "periodic"
	compactRevision = "revision"
)

// defaultRetention is how much history is kept by default. etcd keeps all of it, until its
// quota is used up.
const defaultRetention = "1h"

// Bounds of a period. A shorter one would sample revisions more often than they change, and a
// longer one would in practice never compact.
const (
	minRetention = 10 * time.Millisecond
	maxRetention = 10 * 365 * 24 * time.Hour
)

// Compaction returns how much history to keep. The formats are etcd's: a plain number means
// hours, or revisions; a duration means a period.
func Compaction(c Config) (keep member.Compaction, err error) {
	mode := cmp.Or(c.AutoCompactionMode, compactPeriodic)
	text := cmp.Or(c.AutoCompactionRetention, defaultRetention)
	number, err := strconv.ParseInt(text, 10, 64)
	isNumber := err == nil

	switch {
	case mode != compactPeriodic && mode != compactRevision:
		return keep, fmt.Errorf("--auto-compaction-mode %q: use periodic or revision", mode)
	case c.asEtcd && c.AutoCompactionRetention == "" && mode == compactPeriodic:
		return keep, nil // etcd's clients may rely on all history, so only an early compaction removes any
	case isNumber && number < 0:
		return keep, fmt.Errorf("--auto-compaction-retention %q must not be negative; 0 turns compaction off", text)
	case mode == compactRevision && !isNumber:
		return keep, fmt.Errorf("--auto-compaction-retention %q is not a number of revisions, which --auto-compaction-mode revision requires: use a number such as 10000, or 0 to turn compaction off", text)
	case mode == compactRevision:
		return member.Compaction{Revisions: number}, nil
	case isNumber:
		text += "h"
	}

	period, err := duration.Parse(text)
	if err != nil {
		return keep, fmt.Errorf("--auto-compaction-retention %q: expected a number of hours, or a duration such as 30m or 7d; 0 turns compaction off", c.AutoCompactionRetention)
	}
	if period != 0 && (period < minRetention || period > maxRetention) {
		return keep, fmt.Errorf("--auto-compaction-retention %q: the period must be between %v and %v; 0 turns compaction off", c.AutoCompactionRetention, minRetention, maxRetention)
	}
	return member.Compaction{Period: period}, nil
}

func (c Config) validateCompaction() error {
	if c.CompactionSleepInterval < 0 {
		return fmt.Errorf("--compaction-sleep-interval %v must not be negative; 0 chooses it automatically", c.CompactionSleepInterval)
	}
	_, err := Compaction(c)
	return err
}
