package service

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
)

func TestBackUpLosses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pruning = -1
		counts := []int{0, 1, 1, 3, 2, pruning, 0, 0}
		at := -1
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var taken []int
		backUpLosses(ctx, func() (int, bool) {
			if at++; at == len(counts)-1 {
				cancel()
			}
			return max(counts[at], 0), counts[at] != pruning
		}, func() { taken = append(taken, at) })
		if want := []int{1, 3, 6}; !slices.Equal(taken, want) {
			t.Errorf("backups at the polls %v, want %v", taken, want)
		}
	})
}
