package sidefaults

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

var (
	all     = flag.Bool("all", false, "run all cells instead of the sample")
	timeout = flag.Duration("wait", 4*time.Minute, "how long to wait for a report or a recovery; some jobs run once a minute")
)

// exposure is how long a member is watched for something that must not happen.
const exposure = 3 * time.Second

func TestMain(m *testing.M) { os.Exit(testkit.RunParallel(m)) }

func (r row) name() string            { return strings.TrimSuffix(r.flag+":"+r.variant, ":") }
func (r row) cellName(f fault) string { return r.name() + "/" + string(f) }

func skipUnlessCellsRun(t *testing.T) {
	t.Helper()
	testkit.SkipUnlessLong(t)
	testkit.SkipIfShort(t, "the members are separate processes")
	testkit.SkipUnlessLinux(t, "it mounts file systems")
	if os.Geteuid() != 0 {
		testkit.SkipHost(t, "needs root, to mount file systems and to run members as another user")
	}
}

func TestRule(t *testing.T) {
	skipUnlessCellsRun(t)
	programs := newPrograms(t)
	for _, r := range table {
		for _, f := range r.faults {
			if !*all && !slices.Contains(sample, r.cellName(f)) {
				continue
			}
			t.Run(r.cellName(f), func(t *testing.T) {
				t.Parallel()
				newCell(t, programs, r, f).run()
			})
		}
	}
}

func (c *cell) run() {
	c.setUp(c)
	inject := c.targets[c.name()]
	c.start()
	if c.progress != nil {
		c.awaitProgress(0)
	}

	var repair func()
	if c.whileStopped {
		c.stop()
		repair = inject()
	} else {
		repair = inject()
		c.checkSurvives()
		c.stop()
	}

	c.checkPrediction()
	if c.refuses != "" {
		c.checkRefuses()
		repair()
		c.start()
	} else {
		c.start()
		c.awaitReport()
		repair()
		c.awaitRecovery()
	}
	c.stop()
}

func (c *cell) checkSurvives() {
	for end := time.Now().Add(exposure); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if err := c.write(); err != nil {
			c.t.Fatalf("the running member does not serve: %v", err)
		}
	}

	if c.refuses != "" { // an operator must be able to find out before the stop
		c.checkPrediction()
	}
	if c.fault != hanging { // a named pipe is a valid file for a start
		c.awaitRestartWarning()
	}
}

// awaitRestartWarning waits until the running member predicts its next start. It asks on the open connection, because
// the fault may prevent new ones.
func (c *cell) awaitRestartWarning() {
	c.await("the member to predict its restart", func() error {
		resp, err := c.client.Get(c.endpoint + "/metrics")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		metrics, err := io.ReadAll(resp.Body)
		if err != nil {
			return err
		}

		if !bytes.Contains(metrics, []byte(`conclave_cluster_member_unreachable{`)) {
			return errors.New("it has not evaluated its health")
		}
		if warns, want := bytes.Contains(metrics, []byte(`code="restart-blocked"`)), c.refuses != ""; warns != want {
			return fmt.Errorf("it warns: %t, want %t", warns, want)
		}
		return nil
	})
}

// obstacle matches the failed checks of doctor that mean that a start fails.
var obstacle = regexp.MustCompile(`(?m)^failed (settings|peers|data-directory|membership|ports|schemes|certificate-files|cluster-secret|free-space):`)

func (c *cell) checkPrediction() {
	findings := c.doctor()
	if predicted, want := obstacle.MatchString(findings), c.refuses != ""; predicted != want {
		c.t.Errorf("doctor predicts a refusal: %t, want %t\n%s", predicted, want, findings)
	}
	if !regexp.MustCompile(c.warns).MatchString(findings) {
		c.t.Errorf("doctor does not warn %q:\n%s", c.warns, findings)
	}
}

// checkRefuses also accepts a start that waits for a hanging file, if it serves nobody and can be stopped.
func (c *cell) checkRefuses() {
	c.launch()
	if c.fault == hanging && !c.process.ExitsWithin(exposure) {
		if c.write() == nil {
			c.t.Errorf("the member serves, although %s", c.refuses)
		}
		testkit.Must(c.t, c.process.Stop(startTimeout))
		return
	}

	if !c.process.ExitsWithin(startTimeout) || c.process.Err == nil {
		c.t.Fatalf("the member does not refuse to start, although %s", c.refuses)
	}
	if !strings.Contains(c.process.Output(), "--"+c.flag) {
		c.t.Errorf("the refusal does not name --%s:\n%s", c.flag, c.process.Output())
	}
}

func (c *cell) awaitReport() {
	if c.harmless != "" {
		return
	}

	pattern, source := c.reports, c.doctor
	if c.logs != "" {
		pattern, source = c.logs, c.process.Output
	}
	c.await("the failure to be reported", func() error {
		if text := source(); !regexp.MustCompile(pattern).MatchString(text) {
			return fmt.Errorf("no %q in\n%s", pattern, text)
		}
		return nil
	})
}

func (c *cell) awaitRecovery() {
	if c.fault == taken { // ports are opened only at a start, as the report says
		c.stop()
		c.start()
	}

	if c.progress != nil {
		c.awaitProgress(c.progress())
	}

	if c.reports == "" {
		return
	}
	c.await("the report to clear", func() error {
		if text := c.doctor(); regexp.MustCompile(c.reports).MatchString(text) {
			return errors.New(text)
		}
		return nil
	})
}

func (c *cell) awaitProgress(beyond int64) {
	c.await("the job to work", func() error {
		if now := c.progress(); now <= beyond {
			return fmt.Errorf("its progress stays at %d", now)
		}
		return nil
	})
}

// await polls check. The member must serve writes all the time, which also gives its jobs work.
func (c *cell) await(what string, check func() error) {
	deadline := time.Now().Add(*timeout)
	for pause := 200 * time.Millisecond; ; pause = min(2*pause, 5*time.Second) {
		if err := c.write(); err != nil {
			c.t.Fatalf("the member does not serve while waiting for %s: %v", what, err)
		}

		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("timed out waiting for %s: %v", what, err)
		}
		time.Sleep(pause)
	}
}
