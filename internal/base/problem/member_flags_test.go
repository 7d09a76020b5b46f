package problem

import (
	"errors"
	"fmt"
	"testing"
)

func TestMemberFlags_onlyForThisHost(t *testing.T) {
	flags := MemberFlags(func(args []string) []string {
		if args[0] != "reset" {
			return nil
		}
		return []string{"--data-dir", "/my data"}
	})

	structured := New("code", "damaged").With(
		Do("reset this host").RunOnHost("conclave", "reset"),
		Do("stop all hosts, and on each").RunOnHost("conclave", "reset"),
	)
	for err, want := range map[error]string{
		errors.New(`run "conclave reset" here`):                         `run "conclave reset --data-dir '/my data'" here`,
		errors.New("set it aside with `conclave reset --keep-data`"):    "set it aside with `conclave reset --keep-data --data-dir '/my data'`",
		errors.New(`run "conclave reset" on its host`):                  `run "conclave reset" on its host`,
		errors.New("an interrupted `conclave reset`"):                   "an interrupted `conclave reset`",
		errors.New(`run "conclave status", and run "conclave recover"`): `run "conclave status", and run "conclave recover"`,
		fmt.Errorf("start: %w", structured): `start: damaged; reset this host: run "conclave reset --data-dir '/my data'"; ` +
			`stop all hosts, and on each: run "conclave reset"`,
	} {
		if got := flags.AddToError(err); got.Error() != want || !errors.Is(got, err) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
