package main

import (
	"context"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/term"
)

func TestUntilQuit_restoresTheTerminal(t *testing.T) {
	keys, terminal := openTerminal(t)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	quit, restore := term.UntilQuit(ctx, terminal)
	if echoEnabled(t, terminal) {
		t.Error("the terminal echoes keys")
	}
	if _, err := keys.WriteString("xq"); err != nil {
		t.Error(err)
	}
	if <-quit.Done(); ctx.Err() != nil {
		t.Error("q did not cancel the context")
	}
	if restore(); !echoEnabled(t, terminal) {
		t.Error("the terminal was not restored")
	}
}
