package daemon

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// A shutdown step that hangs does not keep the process from exiting. Steps that do not depend on it
// still run, and the others are skipped.
func TestCloser_stepHangs(t *testing.T) {
	for _, c := range []struct {
		name string
		hang string
		want []string
	}{
		{"nothing", "", []string{"clients", "log", "state"}},
		{"clients", "clients", []string{"log", "state"}},
		{"log", "log", []string{"clients"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				forever := make(chan struct{})
				defer close(forever)
				ended := make(chan string, 3)
				step := func(name string) (string, func()) {
					return name, func() {
						if name == c.hang {
							<-forever
							return
						}
						ended <- name
					}
				}

				d := &closer{}
				d.onClose(step("state"))
				d.onClose(step("log"))
				d.onCloseIndependent(step("clients"))

				timeout := time.Minute
				if c.hang != "" {
					timeout = time.Second
				}
				d.close(timeout, zerolog.Nop())
				close(ended)

				var got []string
				for name := range ended {
					got = append(got, name)
				}
				if !slices.Equal(got, c.want) {
					t.Errorf("finished steps %v, want %v", got, c.want)
				}
			})
		})
	}
}
