package service

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-kv/conclave/backup"
	"github.com/conclave-kv/conclave/internal/base/budget"
)

func TestTestRestores_runOnlyIfTheyFit(t *testing.T) {
	const fits, tooLarge = 250 << 20, 400 << 20
	restores := &testRestores{memory: budget.New(1 << 30)}

	for i, step := range []struct {
		kind   testRestoreKind
		index  int64
		result error
		notRun string
	}{
		{kind: ofSnapshot, index: fits},
		{kind: ofSnapshot, index: tooLarge, notRun: "raise the memory limit"},
		{kind: ofSegments, index: fits, notRun: "raise the memory limit"},
		{kind: ofSnapshot, index: fits},
		{kind: ofSegments, index: fits, result: errors.New("no space"), notRun: "no space"},
		{kind: ofSegments, index: fits, result: backup.ErrDiffers},
	} {
		ran := false
		err := restores.run(t.Context(), step.kind, step.index, func() error {
			ran = true
			return step.result
		})

		succeeded := ran && step.result == nil
		if ran != (step.index == fits) || (err == nil) != succeeded {
			t.Errorf("step %d: ran is %v, with the error %v", i, ran, err)
		}
		if got := restores.notRun(); !strings.Contains(got, step.notRun) || (got == "") != (step.notRun == "") {
			t.Errorf("step %d: reported %q, want %q", i, got, step.notRun)
		}
	}
}

func TestTestRestores_doNotDelayAStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		restores := &testRestores{memory: budget.New(1 << 30)}
		ctx, stop := context.WithCancel(t.Context())
		began := time.Now()

		err := restores.run(ctx, ofSnapshot, 0, func() error {
			stop()
			time.Sleep(time.Minute)
			return nil
		})
		if waited := time.Since(began); !errors.Is(err, context.Canceled) || waited > time.Second {
			t.Errorf("returned %v after %v", err, waited)
		}
		time.Sleep(time.Minute) // until the abandoned restore has returned
	})
}
