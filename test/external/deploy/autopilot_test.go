package deploy

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"testing"
)

// Only a new installation of a recent image gets autopilot without asking for it.
func TestChart_autopilot(t *testing.T) {
	t.Parallel()
	tag := func(tag string) values { return values{"image": values{"tag": tag}} }
	check := func(name string, v values, want bool, live ...*object) *object {
		server := httptest.NewServer(fakeAPIServer(live))
		defer server.Close()
		text, err := helm(t, server.URL, v, "template", "conclave", chartDir, fmt.Sprint("--is-upgrade=", live != nil), "--dry-run=server", "--disable-openapi-validation")
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		r := decode(t, "conclave", text)
		if args := r.set.pod().Containers[0].Args; slices.Contains(args, "--autopilot") != want {
			t.Errorf("%s: autopilot should be %t: %v", name, want, args)
		}
		return r.config
	}

	on := check("an installation", nil, true)
	off := check("an installation of an unknown image", tag("latest"), false)

	check("an upgrade without autopilot", nil, false, off)
	check("an upgrade with autopilot", tag("latest"), true, on)
	check("an opt-out", values{"autopilot": false}, false, on)
}
