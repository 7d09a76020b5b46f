package backup

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// DefaultKeep is the default of --backup-keep.
const DefaultKeep = "7d,4w"

// Keep says which old backups stay: all of the last day, the newest of each of Days days, and
// the newest of each of Weeks weeks; with All, every backup. Days and weeks are in UTC, and
// weeks start on Monday.
type Keep struct {
	All         bool
	Days, Weeks int
}

const (
	day            = 24 * time.Hour
	maxKeepPeriods = 10000 // the largest number of days or weeks that ParseKeep accepts
)

// ParseKeep parses numbers of days and weeks, such as 7d,4w, or "all".
func ParseKeep(s string) (k Keep, err error) {
	if s == "all" {
		return Keep{All: true}, nil
	}
	for part := range strings.SplitSeq(s, ",") {
		part = strings.TrimSpace(part)
		number := strings.TrimRight(part, "dw")
		unit := strings.TrimLeft(part, "0123456789")
		n, err := strconv.Atoi(number)
		count := map[string]*int{"d": &k.Days, "w": &k.Weeks}[unit]
		if err != nil || count == nil || n < 1 || n > maxKeepPeriods || *count > 0 {
			return k, fmt.Errorf("specify numbers of days and weeks, as in %s, or all", DefaultKeep)
		}
		*count = n
	}
	return k, nil
}

// expired returns the backups to delete. list is in order. The newest and the newest complete one always
// stay. Only days and weeks with a backup count, so that no backup expires early if a clock jumps ahead.
// Nor does one if a clock goes back.
func (k Keep) expired(list []Stored, now time.Time, interval time.Duration) []Stored {
	if k.All {
		return nil
	}

	backupsPerDay := int(day/interval) + 1
	days := retentionTier{n: k.Days, length: 1}
	weeks := retentionTier{n: k.Weeks, length: 7}

	var out []Stored
	complete := false // whether any newer backup is complete
	for i := range list {
		b := list[len(list)-1-i]
		// Both must see each backup, so neither call may be skipped.
		daily := days.keeps(b.Time, now)
		weekly := weeks.keeps(b.Time, now)
		recent := i < backupsPerDay || now.Sub(b.Time) <= day
		newestComplete := !complete && !b.Incomplete
		if kept := daily || weekly || recent; !kept && !newestComplete {
			out = append(out, b)
		}
		complete = complete || !b.Incomplete
	}

	return out
}

// retentionTier keeps the newest backup of each of the last n periods of length days.
type retentionTier struct {
	n, length int
	seen      []int
}

func (s *retentionTier) keeps(t, now time.Time) bool {
	period := s.index(t)
	if slices.Contains(s.seen, period) {
		return false // the period has a newer backup
	}
	s.seen = append(s.seen, period)
	return len(s.seen) <= s.n || period > s.index(now)-s.n
}

// index returns the number of the day or week that t is in. Unix time began on a Thursday, so adding half a week
// (3 days) makes weeks start on Monday.
func (s *retentionTier) index(t time.Time) int {
	return (int(t.Unix()/int64(day/time.Second)) + s.length/2) / s.length
}
