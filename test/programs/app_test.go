package programs

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/pki/certificate"
	"github.com/conclave-kv/conclave/test/testproc"
)

// An app is a program with its certificate, service and timer.
type app struct {
	t       *testing.T
	name    string // of its user, role and service
	account string // the owner of its files
	dir     string // stands for /etc/myapp

	argv   []string
	reload syscall.Signal // zero if the service cannot reload
	hook   string         // the command of --then, if any

	put  string                 // the arguments of a put that the program notices, with %s for a marker
	read func() (string, error) // what the program has noticed

	stopTimer func()
	renewals  atomic.Int32
	renewedAt atomic.Pointer[time.Time] // when the timer last finished a renewal and its hook

	mu      sync.Mutex
	process *testproc.Process
}

// newApp creates the role, user and certificate of a program in the manual's table.
func (s *site) newApp(program, account string) *app {
	t := s.t
	a := &app{t: t, name: strings.ToLower(program), account: account, dir: t.TempDir()}
	testkit.Must(t, os.Chmod(filepath.Dir(a.dir), 0o711))
	s.apps = append(s.apps, a)

	table := manual(t, "programs.md").Section("Permissions and restarts").Text
	row := strings.Split(find(t, table, `(?m)^\|([^|\n]*`+program+`.*)`), "|")
	permission := strings.Trim(row[1], " `")
	prefix := row[2]
	reloadMethod := strings.TrimSpace(row[3])
	if reloadMethod != "automatically" {
		a.hook = find(t, table, `(?i)- \*\*`+reloadMethod+".*?`(.+?)`")
	}

	guide := manual(t, "issue-certificates.md")
	add := replace(t, guide.BlockWith("user add web"), "--cert-out web", "--join-token web.token")
	s.admin(a.adapt(add))
	if permission != "" {
		s.admin(a.adapt("conclave role grant-permission user:web " + permission + " --prefix " + find(t, prefix, "`(.+?)`")))
	}

	s.admin(a.adapt("conclave cert issue web --out web --lifetime " + lifetime.String())) // user add has only the default
	s.admin(a.adapt(find(t, guide.Text, `\$ (install .* web/\*)`)))

	a.serveSystemctl()
	return a
}

// adapt replaces the manual's example names with the program's.
func (a *app) adapt(text string) string {
	names := strings.NewReplacer("/etc/myapp", a.dir, "-o myapp", "-o "+a.account, "myapp", a.name, "web", a.name)
	return names.Replace(text)
}

// write saves an adapted file in the program's directory, and returns its path.
func (a *app) write(name, text string) string {
	path := filepath.Join(a.dir, name)
	testkit.Must(a.t, os.WriteFile(path, []byte(a.adapt(text)), 0o755))
	return path
}

// try runs an adapted script on the program's host, which has no context.
func (a *app) try(script string) (string, error) {
	return testproc.Try(a.dir, "", "env", "PATH="+a.dir+":"+os.Getenv("PATH"), "sh", "-ec", a.adapt(script))
}

func (a *app) run(script string) {
	a.t.Helper()
	_, err := a.try(script)
	testkit.Must(a.t, err)
}

func (a *app) certificate() *x509.Certificate {
	text, err := os.ReadFile(a.adapt("/etc/myapp/certs/web.pem"))
	testkit.Must(a.t, err)
	cert, err := certificate.FirstCertificate(text)
	testkit.Must(a.t, err)
	return cert
}

// output returns what the program has printed since it last started.
func (a *app) output() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.process.Output()
}

// serveSystemctl gives the program's scripts a systemctl command.
func (a *app) serveSystemctl() {
	mux := http.NewServeMux()
	mux.HandleFunc("/{verb}/"+a.name, func(w http.ResponseWriter, r *http.Request) {
		if err := a.systemctl(r.PathValue("verb")); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	server := httptest.NewServer(mux)
	a.write("systemctl", "#!/bin/sh\nexec curl -sS --fail-with-body "+server.URL+"/$1/$2\n")

	a.t.Cleanup(func() {
		server.Close()
		a.process.Kill()
		if a.t.Failed() {
			a.t.Logf("the last output of %s:\n%s", a.name, testproc.Tail(a.output(), 25))
		}
	})
}

func (a *app) systemctl(verb string) (err error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	switch {
	case verb == "start":
	case !a.process.Running():
		return nil
	case verb == "try-reload-or-restart" && a.reload != 0:
		return a.process.Signal(a.reload)
	case verb == "try-restart":
		_ = a.process.Stop(2 * time.Second) // like systemd, it kills a program that is slow to exit
	default:
		return fmt.Errorf("%s does not support %s", a.name, verb)
	}

	cmd := exec.Command(a.argv[0], a.argv[1:]...)
	cmd.Dir = a.dir
	a.process, err = testproc.Start(cmd, filepath.Join(a.dir, "output.log"))
	return err
}

// start starts the service and its timer.
func (a *app) start(argv ...string) {
	a.argv = argv
	testkit.Must(a.t, a.systemctl("start"))
	a.startTimer()
}

// renewCommand returns the command of the documented timer.
func (a *app) renewCommand() string {
	unit := manual(a.t, "issue-certificates.md").BlockWith("ExecStart=")
	command := find(a.t, unit, `ExecStart=((?:.*\\\n)*.*)`)
	command = replace(a.t, command, "--discovery-srv example.com", "--endpoints "+endpoints)

	then := ""
	if a.hook != "" {
		then = "--then '" + a.hook + "'"
	}
	return replace(a.t, command, find(a.t, command, `(--then '.*')`), then)
}

// day returns one day, scaled from a 90-day certificate to the lifetime used in the test.
func day() time.Duration { return *lifetime / 90 }

func (a *app) startTimer() {
	command := a.renewCommand()
	ctx, cancel := context.WithCancel(a.t.Context())

	var timer sync.WaitGroup
	timer.Go(func() {
		for ctx.Err() == nil {
			out, err := a.try(command)
			if err != nil {
				a.t.Logf("the timer of %s will try again: %v", a.name, err)
			} else if strings.Contains(out, "renewed "+a.dir) {
				a.renewedAt.Store(new(time.Now()))
				a.renewals.Add(1)
			}

			select {
			case <-ctx.Done():
			case <-time.After(3 * day()): // daily runs of all timers would occupy a processor
			}
		}
	})

	a.stopTimer = func() {
		cancel()
		timer.Wait()
	}
	a.t.Cleanup(a.stopTimer)
}

// find returns the first group of a pattern that must match.
func find(t *testing.T, text, pattern string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		t.Fatalf("no match for %s in:\n%s", pattern, text)
	}
	return match[1]
}

// replace replaces a part that text must contain.
func replace(t *testing.T, text, part, with string) string {
	t.Helper()
	if !strings.Contains(text, part) {
		t.Fatalf("no %q in:\n%s", part, text)
	}
	return strings.Replace(text, part, with, 1)
}
