package cluster_test

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/daemon"
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/host/probe"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/testcluster"
)

// runDoctor runs the doctor with the settings of a member.
func runDoctor(t *testing.T, cfg daemon.Config) []doctor.Result {
	t.Helper()
	return runDoctorFrom(t, cfg, false)
}

func runDoctorFrom(t *testing.T, cfg daemon.Config, elsewhere bool) []doctor.Result {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	e := probe.New(ctx, cfg, elsewhere)
	return doctor.Run(ctx, doctor.Command, doctor.Patient{Host: e, Elsewhere: elsewhere, Members: e.Members})
}

// awaitDoctorHealthy reruns the doctor until it finds no problem, and returns those results. A new cluster needs a moment to
// record its host keys.
func awaitDoctorHealthy(t *testing.T, cfg daemon.Config, elsewhere bool) (results []doctor.Result) {
	t.Helper()
	testkit.UntilNoError(t, time.Minute, "a report without problems", func() error {
		if results = runDoctorFrom(t, cfg, elsewhere); formatProblems(results) != "" {
			return errors.New(formatProblems(results))
		}
		return nil
	})
	return results
}

// formatProblems returns the lines of all checks that failed or could not run, with their names.
func formatProblems(results []doctor.Result) string {
	var out []string
	for _, r := range results {
		if r.State == doctor.Unknown {
			out = append(out, r.Check+" is unknown: "+r.Note)
		}
		for _, p := range r.Problems {
			out = append(out, r.Check+": "+p)
		}
	}
	return strings.Join(out, "\n")
}

// The doctor finds no problem before the first start, while the cluster serves, or on a stopped member, and it
// changes nothing.
func TestDoctor_healthy(t *testing.T) {
	for name, opts := range map[string]testcluster.Options{"plain": {}, "secure": {Secure: true}, "auto-tls": {AutoTLS: true}} {
		t.Run(name, func(t *testing.T) {
			testcluster.Run(t, func(t *testing.T) {
				c := testcluster.New(t, 3, opts)
				awaitDoctorHealthy(t, c.Members[0].Config(), false)
				if _, err := os.Stat(c.Members[0].Dir); !errors.Is(err, fs.ErrNotExist) {
					t.Errorf("the doctor created the data directory: %v", err)
				}

				launchAll(c.Members...)
				for _, r := range awaitDoctorHealthy(t, c.Members[0].Config(), false) {
					optional := slices.Contains([]string{"last-snapshot", "memory", "autopilot", "zones", "nodes"}, r.Check) // not in use, or no limit
					expectedSkip := optional && r.State == doctor.Skipped
					if r.State != doctor.OK && !expectedSkip {
						t.Errorf("%s is %s: %s", r.Check, r.State, r.Note)
					}
				}

				c.Members[0].Stop()
				awaitDoctorHealthy(t, c.Members[0].Config(), false)
				launchAll(c.Members[0])
			})
		})
	}
}

// The doctor does not register with the discovery service. Only a starting member does.
func TestDoctor_registersNobody(t *testing.T) {
	testcluster.RealTime(t, "needs a discovery service")
	t.Parallel()
	c := testcluster.New(t, 1, testcluster.Options{})
	cfg := c.Members[0].Config()
	cfg.InitialCluster = ""
	cfg.Discovery = newToken(t, 1)
	awaitDoctorHealthy(t, cfg, false)
	awaitDoctorHealthy(t, cfg, true)
	resp, err := testcluster.HTTPClient(t, nil).Get(cfg.Discovery)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK || strings.Contains(string(text), c.Members[0].PeerURL) {
		t.Errorf("the token has %s %s, %v", resp.Status, text, err)
	}
}

// On a host that is not a member, the doctor finds the cluster with each kind of configuration.
func TestDoctor_fromElsewhere(t *testing.T) {
	testcluster.RealTime(t, "needs a discovery service")
	t.Parallel()

	c := testcluster.New(t, 3, testcluster.Options{})
	token := newToken(t, 3)
	for _, m := range c.Members {
		registerMember(t, token, m)
		m.Launch()
	}
	for _, m := range c.Members {
		m.AwaitReady()
	}

	list := daemon.NewConfig()
	list.InitialCluster = c.Members[0].Config().InitialCluster
	registry := daemon.NewConfig()
	registry.Discovery = token

	for name, cfg := range map[string]daemon.Config{"list": list, "registry": registry} {
		results := awaitDoctorHealthy(t, cfg, true)
		leads := false
		for _, r := range results {
			leads = leads || (r.Check == "leader" && strings.Contains(r.Note, "is the leader of 3 voters"))
		}
		if !leads {
			t.Errorf("%s: %+v", name, results)
		}
	}
}
