package programs

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
)

func TestPrograms_keepAccess(t *testing.T) {
	if *tools == "" {
		testkit.SkipForSuite(t, "programs", "it needs real programs")
	}
	if !*isolated {
		runIsolated(t)
		return
	}

	s := newSite(t)
	s.startPatroni()
	s.startJava()
	s.startCoreDNS()
	s.startHAProxy()
	s.startNginx()
	traefik := s.startTraefik()
	s.checkAccess("the start")

	for n := range int32(3) {
		for _, a := range s.apps {
			a.awaitRenewals(n+1, *lifetime)
		}
		s.checkAccess(fmt.Sprint("renewal ", n+1))
	}

	s.restartMembers()
	s.rotateCA()
	s.restartMembers() // no connection from before the rotation may hide an outdated ca.pem
	s.letExpire(traefik)
}

func (s *site) put(a *app, marker string) {
	s.retry("conclave put " + fmt.Sprintf(a.put, marker))
}

// checkAccess checks that every program sees a new write, and that HAProxy forwards TCP.
func (s *site) checkAccess(after string) {
	s.t.Helper()
	began := time.Now()
	s.writes++
	marker := fmt.Sprintf("marker-%03d", s.writes)
	for _, a := range s.apps {
		s.put(a, marker)
	}

	for _, a := range s.apps {
		testkit.UntilNoError(s.t, *lifetime/3, a.name+" to see a write after "+after, func() error {
			seen, err := a.read()
			if err == nil && !strings.Contains(seen, marker) {
				return fmt.Errorf("no %s in:\n%s", marker, seen)
			}
			return err
		})
	}

	s.retry("conclave get /app/ --context prod --endpoints https://conclave.example.com:2379")
	s.t.Logf("after %s, all programs saw a write within %.1f s", after, time.Since(began).Seconds())
}

func (a *app) awaitRenewals(want int32, timeout time.Duration) {
	a.t.Helper()
	testkit.UntilNoError(a.t, timeout, "the timer of "+a.name, func() error {
		if got := a.renewals.Load(); got < want {
			return fmt.Errorf("%d renewals, want %d", got, want)
		}
		return nil
	})
}

// renewNow gives the program a whole lifetime, and resets its count of renewals.
func (a *app) renewNow() {
	a.stopTimer()
	a.run(a.renewCommand() + " --force")
	a.renewals.Store(0)
	a.startTimer()
}

func (s *site) restartMembers() {
	for _, m := range s.cluster.Members {
		m.Proc.Stop()
		launchMember(m)
		s.retry("conclave endpoint health --cluster")
	}
	s.checkAccess("a rolling restart")
}

// rotateCA follows docs/ca.md. The timers must renew because of the new CA, before any certificate is due.
func (s *site) rotateCA() {
	renewAt := map[*app]time.Time{}
	for _, a := range s.apps {
		a.renewNow()
		renewAt[a] = certificate.RenewAt(a.certificate())
	}

	steps := manual(s.t, "ca.md").Section("Rotate the CAs").Text
	s.t.Log(s.admin(find(s.t, steps, `(?m)(conclave cert ca rotate)$`)))
	for _, a := range s.apps {
		a.awaitRenewals(1, time.Until(renewAt[a]))
	}
	s.checkAccess("cert ca rotate")

	// Patroni is never restarted, so its watch may stay on its old connection.
	testkit.UntilNoError(s.t, *lifetime/3, "the old certificates to be out of use", func() error {
		status := s.admin("conclave cert ca status")
		inUse := find(s.t, status, `(?s)\n(In use.*)`) // the administrator's own, at least
		for _, a := range s.apps {
			if a.hook != "" && strings.Contains(inUse, a.name) {
				time.Sleep(time.Second)
				return errors.New(status)
			}
		}
		return nil
	})

	s.t.Log(s.admin(find(s.t, steps, `(?m)(conclave cert ca retire)$`) + " --yes"))
	s.checkAccess("cert ca retire")
}

// letExpire stops a program's timer, and checks the reports until after its certificate has expired.
func (s *site) letExpire(a *app) {
	// All certificates then become due together, and the reports must tell which one was not renewed.
	for _, each := range s.apps {
		each.renewNow()
	}
	a.stopTimer()
	expiry := a.certificate().NotAfter

	s.watchReports(a, "before the expiry", expiry.Add(-18*day()), expiry)
	s.watchReports(a, "after the expiry", expiry, expiry.Add(60*day()))

	guide := manual(s.t, "issue-certificates.md").Text
	s.admin(a.adapt(find(s.t, guide, `(conclave cert issue .* web-new)`)))
	s.admin(a.adapt(find(s.t, guide, `\$ (install .* web-new/\*)`)))
	a.run(a.hook)
	s.checkAccess("the replacement of the expired certificate")
}

// watchReports repeats checkReports for a period, in which it must cover every other program.
func (s *site) watchReports(overdue *app, phase string, from, until time.Time) {
	time.Sleep(time.Until(from))

	covered := map[string]int{}
	for time.Now().Before(until) {
		for _, name := range s.checkReports(overdue, phase) {
			covered[name]++
		}
		time.Sleep(time.Second)
	}

	s.t.Logf("%s, the reports named %s; checks that they named no other: %v", phase, overdue.name, covered)
	if len(covered) != len(s.apps)-1 {
		s.t.Error("some programs were renewing throughout; on a slow machine, raise LIFETIME")
	}
}

// checkReports checks that status and the alerts name the overdue program, and none of those that it returns.
func (s *site) checkReports(overdue *app, phase string) (healthy []string) {
	for _, a := range s.apps {
		if a != overdue && a.betweenRenewals() {
			healthy = append(healthy, a.name)
		}
	}

	alerts, err := get("http://127.0.0.1:9090/api/v1/alerts")
	testkit.Must(s.t, err)
	status := s.admin("conclave status")

	for _, report := range []string{status, alerts} {
		if !strings.Contains(report, overdue.name) {
			s.t.Fatalf("%s, a report does not name %s:\n%s", phase, overdue.name, report)
		}
		for _, name := range healthy {
			if strings.Contains(report, name) {
				s.t.Fatalf("%s, a report names %s:\n%s", phase, name, report)
			}
		}
	}
	return healthy
}

// betweenRenewals reports whether the program is certainly not overdue. In the test's time, a renewal and a restart
// take days, for which a warning is correct.
func (a *app) betweenRenewals() bool {
	const reportDelay = 7 * time.Second // members share what they saw every 5 seconds, and then Prometheus scrapes them
	age := time.Since(*a.renewedAt.Load())
	return age > reportDelay && age < *lifetime/2
}
