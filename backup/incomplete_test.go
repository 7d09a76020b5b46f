package backup

import (
	"context"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// lossyMember has lost a value during a period.
type lossyMember struct {
	permanentLeader
	from, until time.Time
}

func (m *lossyMember) Incomplete(string) (bool, error) {
	return time.Now().After(m.from) && time.Now().Before(m.until), nil
}

func (m *lossyMember) Try(context.Context, string, string) error {
	if lacks, _ := m.Incomplete(""); lacks {
		return ErrDiffers
	}
	return nil
}

// Backups continue while a value is lost, and the last complete one stays until there is another.
func TestKeeper_incomplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		store := &simStore{files: map[Name]string{}}
		m := &lossyMember{permanentLeader: permanentLeader{simMember: simMember{sim: &simulation{start: begun}}}, from: begun.Add(time.Hour), until: begun.Add(5 * day)}
		k := New(Options{Store: store, Member: m, Every: day, Keep: Keep{Days: 1}, Dir: filepath.Join(t.TempDir(), "b"), Cluster: 1, ID: 2, Now: time.Now, Log: zerolog.Nop()})

		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() { defer close(ended); k.Run(ctx) }()
		defer func() { cancel(); <-ended }()

		// The value is still lost after four days, and no longer after eight.
		for _, lost := range []bool{true, false} {
			time.Sleep(4*day + time.Minute)
			list, err := sortedList(ctx, store)
			keepsFirstComplete := slices.ContainsFunc(list, func(b Stored) bool { return b.Time.Before(m.from) && !b.Incomplete })
			if s := k.Stats(); err != nil || keepsFirstComplete != lost || len(list) > 3 || s.Last.Name.Incomplete != lost || s.Failures > 0 {
				t.Errorf("lost: %v; stored: %v, %v; %+v", lost, list, err, s)
			}
			if name := k.Stats().Last.Name; !parses(name) {
				t.Errorf("%s cannot be parsed", name)
			}
		}
	})
}

func parses(n Name) bool {
	got, ok := ParseName(n.String())
	return ok && got == n
}
