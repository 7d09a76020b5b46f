package problem

import (
	"errors"
	"fmt"
	"io"
	"testing"
)

var down = New("down", "%s is down", "m3").With(Do("start it"), Do("if it is lost").Run("member", "remove", "m 3"))

func TestProblem_isOneLine(t *testing.T) {
	const want = `m3 is down; start it; if it is lost: run "conclave member remove 'm 3'"`
	if got := down.Error(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestProblem_withSharesNothing(t *testing.T) {
	base := Problem{Remedies: make([]Remedy, 0, 4)}
	first := base.With(Do("first"))
	second := base.With(Do("second"))
	if first.Remedies[0].Text == second.Remedies[0].Text {
		t.Error("the second remedy has replaced the first")
	}
}

func TestProblem_wrapped(t *testing.T) {
	err := fmt.Errorf("cannot read: %w (twice)", down.Wrap(io.EOF))
	if !Is(err, "down") || !errors.Is(err, io.EOF) {
		t.Error("the code or the cause is lost")
	}
	if Is(err, "up") || Is(nil, "") {
		t.Error("another code matches")
	}

	p, _ := From(err)
	if p.Message != "cannot read: m3 is down (twice)" || len(p.Remedies) != 2 {
		t.Errorf("got %#v", p)
	}
}

type reworded struct{ error }

func (reworded) Error() string   { return "something else" }
func (r reworded) Unwrap() error { return r.error }

func TestFrom_otherErrors(t *testing.T) {
	for _, err := range []error{nil, io.EOF, reworded{down}} {
		if p, ok := From(err); ok {
			t.Errorf("%v: got %#v", err, p)
		}
	}
}

func TestRemedy_commandLine(t *testing.T) {
	for want, remedy := range map[string]Remedy{
		"":                                     Do("wait"),
		"conclave --context prod get '$(id)'":  Do("read").Run("get", "$(id)"),
		`conclave --context prod get $'x\x0a'`: Do("read").Run("get", "x\n"),
		"conclave reset":                       Do("reset").RunOnHost("conclave", "reset"),
	} {
		if got := remedy.CommandLine([]string{"--context", "prod"}); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
