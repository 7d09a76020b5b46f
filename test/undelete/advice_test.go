package undelete

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
)

// TestAdvice does what docs/undo.md and the preview say, with encrypted Secrets.
func TestAdvice(t *testing.T) {
	p := startPlane(t, "conclave", true)
	p.create("default", "secrets", `{"metadata":{"name":"other"}}`) // shows that the API server has the key

	for _, advice := range []struct {
		namespace string
		follow    func(*shop)
	}{
		{"existing", (*shop).revertExistingObjects},
		{"token", (*shop).keepTokenRevoked},
		{"address", (*shop).replaceTakenAddress},
		{"operator", (*shop).stopOperatorFirst},
		{"jobs", (*shop).preventRepeatedRuns},
	} {
		t.Run(advice.namespace, func(t *testing.T) {
			s := p.newShop(t, advice.namespace, 1)
			s.createNamespace(s.namespace)
			advice.follow(s)
		})
	}
}

// expectAsIn waits for the controllers, and requires that objects are as in an earlier state.
func (s *shop) expectAsIn(earlier state, ids ...id) {
	s.t.Helper()
	s.settle()
	for _, i := range ids {
		if got, want := s.now[i].declaration(), earlier[i].declaration(); got != want {
			s.t.Errorf("%s is\n%s\nwant\n%s", i, got, want)
		}
	}
}

// revertExistingObjects reverts a ConfigMap and a Secret, but not the work of an autoscaler.
func (s *shop) revertExistingObjects() {
	const web, settings, password = id("deployments/web"), id("configmaps/settings"), id("secrets/password")
	s.declareDeployment("web", 1, 0)
	s.declare(settings, "", `"data":{"value":"right"}`)
	s.declare(password, "", `"stringData":{"value":"right"}`)
	s.settle()
	old := s.now
	target := s.saveTarget(false)

	s.patch(web, `{"spec":{"replicas":3}}`)
	s.patch(settings, `{"data":{"value":"wrong"}}`)
	s.patch(password, `{"stringData":{"value":"wrong"}}`)
	s.settle()
	scaled := s.now

	s.expectSkipped(target+" "+web.key(s.namespace), web.key(s.namespace), "live_object")
	s.run("revert --yes " + target + " " + settings.key(s.namespace))
	s.run("revert --yes " + target + " " + password.key(s.namespace))
	s.expectAsIn(old, settings, password)
	s.expectAsIn(scaled, web)
}

// keepTokenRevoked brings back one object, then a narrow prefix, and only then the namespace with its revoked token.
func (s *shop) keepTokenRevoked() {
	const first, second, token = id("configmaps/web"), id("configmaps/web-2"), id("secrets/token")
	s.declare(first, "", "")
	s.declare(second, "", "")
	s.declare(token, `"annotations":{"`+tokenAccount+`":"default"}`, `"type":"kubernetes.io/service-account-token"`)
	s.settle()
	old := s.now
	target := s.saveTarget(true)
	for _, i := range []id{first, second, token} {
		s.delete(i, "Background")
	}

	s.run("revert --yes --only-deleted " + target + " " + first.key(s.namespace))
	s.expectAsIn(state{first: old[first]}, first, second, token)

	s.run("revert --yes --only-deleted " + target + " --prefix /registry/configmaps/" + s.namespace + "/")
	s.expectAsIn(state{second: old[second]}, second, token)

	s.run("revert --yes " + target + s.namespaceFlags())
	s.expectAsIn(old, token)
}

// replaceTakenAddress creates a Service again, because another one has its cluster IP.
func (s *shop) replaceTakenAddress() {
	const web = id("services/web")
	s.declareDeployment("web", 1, 0)
	s.settle()
	address := s.now[web].Spec.ClusterIP
	target := s.saveTarget(false)

	s.delete(web, "Background")
	s.await("another Service takes the address", func() error {
		_, err := s.try("POST", collection("default", "services"), fmt.Sprintf(`{"metadata":{"name":"other"},"spec":{"clusterIP":%q,"ports":[{"port":80}]}}`, address))
		return err
	})
	s.settle()

	s.expectSkipped(target+s.namespaceFlags(), web.key(s.namespace), "address_taken")
	s.expectAsIn(nil, web, "endpoints/web")
	s.declareService("web")
	s.settle() // which requires that it leads to its pod
}

// startOperator generates a password for each Widget that lacks one, until stop is called.
func (s *shop) startOperator() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	events, err := s.open(ctx, "GET", collection(s.namespace, "widgets")+"?watch=true", "")
	testkit.Must(s.t, err)

	var running sync.WaitGroup
	running.Go(func() {
		defer events.Close()
		decoder := json.NewDecoder(events)
		for event := (struct{ Type string }{}); decoder.Decode(&event) == nil; {
			if event.Type != "ADDED" {
				continue
			}
			secret := fmt.Sprintf(`{"metadata":{"name":"db"},"stringData":{"password":%q}}`, time.Now())
			if _, err := s.try("POST", collection(s.namespace, "secrets"), secret); err != nil && !hasStatus(err, http.StatusConflict) {
				s.t.Errorf("the operator: %v", err)
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// stopOperatorFirst brings back a custom resource, whose encrypted Secret is written after it.
func (s *shop) stopOperatorFirst() {
	const widget, password = id("widgets/db"), id("secrets/db")
	stop := s.startOperator()
	defer stop()
	s.declare(widget, "", `"apiVersion":"example.com/v1","kind":"Widget"`)
	s.await("the operator generates a password", func() error {
		_, err := s.try("GET", password.url(s.namespace), "")
		return err
	})
	s.settle()
	old := s.now
	args := s.saveTarget(false) + s.namespaceFlags()
	s.deleteNamespace()

	workstation := startProxy(s.t, s.store.ClientAddr(), 200*time.Millisecond, "").addr
	if s.revert(workstation, "--dry-run "+args).warns("has_operator", widget.key(s.namespace)) {
		stop()
	}
	if result := s.revert(workstation, "--yes "+args); result.exitCode != 0 {
		s.t.Errorf("the revert has failed:\n%s", result.text)
	}

	defer s.startOperator()()
	s.expectAsIn(old, widget, password)
}

// preventRepeatedRuns brings back a Job and two CronJobs that have run since. One of those is only suspended for a while.
func (s *shop) preventRepeatedRuns() {
	const advised, suspended, job = id("cronjobs/advised"), id("cronjobs/suspended"), id("jobs/migrate")
	now := time.Now().UTC()
	setLastRun := func(i id, at time.Time) {
		s.do("PATCH", i.url(s.namespace)+"/status", fmt.Sprintf(`{"status":{"lastScheduleTime":%q}}`, at.Format(time.RFC3339)))
	}

	// The target is from before today's runs, which were due six hours ago.
	s.plane.controllers.Kill()
	s.declare(job, "", `"spec":{%s}`, template("migrate", finishingImage, "Never"))
	for _, i := range []id{advised, suspended} {
		s.declare(i, "", `"spec":{"schedule":"0 %d * * *","timeZone":"Etc/UTC","jobTemplate":{"spec":{%s}}}`,
			now.Add(-6*time.Hour).Hour(), template(i.name(), finishingImage, "Never"))
		setLastRun(i, now.Add(-29*time.Hour))
	}
	target := s.saveTarget(false)
	for _, i := range []id{advised, suspended, job} {
		s.delete(i, "Background")
	}

	s.expect(s.run("revert --yes "+target+s.namespaceFlags()), "status.lastScheduleTime", "delete the Job")
	setLastRun(advised, now)
	s.delete(job, "Background")
	s.patch(suspended, `{"spec":{"suspend":true}}`)
	s.plane.restartControllers()
	s.patch(suspended, `{"spec":{"suspend":false}}`)

	s.await("the postponed run", func() error {
		if len(s.list(s.namespace, "pods")) == 0 {
			return errors.New("there is no pod")
		}
		return nil
	})
	s.settle()
	if jobs := s.now.ids("jobs"); len(jobs) != 1 || !s.now[jobs[0]].ownedBy(s.now[suspended]) {
		s.t.Errorf("the Jobs are %v, want only that of %s", jobs, suspended)
	}
}
