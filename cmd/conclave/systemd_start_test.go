package main

import (
	"slices"
	"testing"

	"github.com/conclave-kv/conclave/internal/testkit"
)

func TestStartNotifier_withdrawsItsStatus(t *testing.T) {
	var got []string
	n := startNotifier{notify: func(state string) error {
		got = append(got, state)
		return nil
	}}

	n.waiting("")
	n.waiting("a reason")
	n.waiting("a reason")
	testkit.Must(t, n.ready())

	const waiting = "STATUS=Waiting for a vote: a reason\nEXTEND_TIMEOUT_USEC=30000000"
	if want := []string{waiting, waiting, "STATUS=", "READY=1"}; !slices.Equal(got, want) {
		t.Errorf("systemd was told %q, want %q", got, want)
	}
}
