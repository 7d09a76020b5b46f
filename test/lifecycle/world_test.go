//go:build linux

package lifecycle_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/conclave-kv/conclave/test/testissuer"
	"github.com/conclave-kv/conclave/test/testproc"
)

// world is one sequence's hosts and clients, with the model of them. Commands run in dir, and name
// files relative to it.
type world struct {
	model
	setup
	dir           string
	admin         *cert // the operator's certificate
	writers       writers
	transcript    []string
	listed        string  // what discovery returns
	extras        []*host // clones, neighbors and drills
	neighborAdmin *cert
}

// setup is what all sequences of a test share.
type setup struct {
	binary         string
	previousBinary string        // of the previous release
	timeout        time.Duration // for each expected event
	issuer         *testissuer.Issuer
}

// runtime is the part of a host that is not in the model.
type runtime struct {
	testproc.URLs
	memberName string            // --name, if it is not the host's name
	script     string            // --discovery-exec, if it is not the cluster's
	process    *testproc.Process // of its last start
}

func newAddresses() testproc.URLs {
	urls, err := testproc.NewURLs("https")
	must(err)
	return urls
}

func (h *host) recordFile() string   { return h.name + "/etc/membership/" + h.name + ".json" }
func (h *host) dataDir() string      { return h.name + "/data" }
func (h *host) identityFile() string { return h.dataDir() + "/member/identity.json" }
func (h *host) database() string     { return h.dataDir() + "/member/snap/db" }
func (h *host) secretFile() string   { return h.name + "/etc/cluster.secret" }
func (h *host) hostKey() string      { return h.name + "/etc/host.key" }

func (h *host) hasExited() bool { return !h.process.Running() }

func newWorld(s setup, dir string) *world {
	w := &world{setup: s, dir: dir}
	w.cluster = cluster{
		certs: map[*cert]validity{}, recorded: map[*cert]bool{}, everRevoked: map[string]bool{}, evicted: map[int]bool{}, rules: map[string]rule{},
	}
	for _, name := range hostNames {
		w.hosts = append(w.hosts, &host{name: name, machine: w.newID(), key: w.newID()})
	}
	return w
}

// newExtra returns a host that the cluster must never admit.
func (w *world) newExtra(kind string) *host {
	h := &host{name: fmt.Sprint(kind, w.newID()), runtime: runtime{URLs: newAddresses()}}
	w.extras = append(w.extras, h)
	return h
}

func (w *world) close() {
	for _, h := range slices.Concat(w.hosts, w.extras) {
		h.process.Kill()
	}
	w.writers.stop()
}

func (m *model) host(name string) *host { return m.hosts[slices.Index(hostNames, name)] }

func (w *world) path(name string) string { return filepath.Join(w.dir, name) }

func (w *world) exists(name string) bool {
	_, err := os.Stat(w.path(name))
	return err == nil
}

func (w *world) writeFile(name, text string) {
	must(os.WriteFile(w.path(name), []byte(text), 0o600))
	w.record("cat >%s <<EOF\n%sEOF", name, text)
}

// jsonField returns a value from the object at the start of a file, or "" if it has none.
func (w *world) jsonField(file, name string) string {
	text, err := os.ReadFile(w.path(file))
	must(err)
	var fields map[string]any
	must(json.NewDecoder(bytes.NewReader(text)).Decode(&fields))
	if fields[name] == nil {
		return ""
	}
	return fmt.Sprint(fields[name])
}

func (w *world) record(format string, args ...any) {
	w.transcript = append(w.transcript, fmt.Sprintf(format, args...))
}

// must ends the sequence after an error of the test itself.
func must(err error) {
	if err != nil {
		fail(testError, "%v", err)
	}
}

// eventually polls until try succeeds. If it does not, the invariant is violated.
func (w *world) eventually(broken invariant, try func() error) {
	if err := testproc.Poll(w.timeout, try); err != nil {
		if rejected(err) {
			broken = validCertWorks
		}
		fail(broken, "after %v: %v", w.timeout, err)
	}
}

func (w *world) command(ctx context.Context, binary string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, binary, args...)
	// Dozens of processes share the processors, and idle threads of each would spin.
	cmd.Dir = w.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GOMAXPROCS=1", "GOGC=400", "GORACE=" + os.Getenv("GORACE")}
	cmd.SysProcAttr = testproc.DieWithParent()
	return cmd
}

// sh runs a command that manipulates files.
func (w *world) sh(format string, args ...any) {
	w.record(format, args...)
	line := fmt.Sprintf(format, args...)
	if out, err := w.command(context.Background(), "sh", "-ec", line).CombinedOutput(); err != nil {
		fail(testError, "%s: %v: %s", line, err, out)
	}
}

// try runs conclave once. Until every member is upgraded, the operator uses the previous release.
func (w *world) try(args ...string) (string, error) { return w.tryVersion(w.mixedVersions(), args...) }

func (w *world) tryVersion(previous bool, args ...string) (string, error) {
	binary, name := w.program(previous)
	line := name + " " + strings.Join(args, " ")
	if n := len(w.transcript); n == 0 || w.transcript[n-1] != line {
		w.record("%s", line)
	}

	ctx, cancel := context.WithTimeout(context.Background(), w.timeout)
	defer cancel()
	out, err := w.command(ctx, binary, args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", line, err, bytes.TrimSpace(out))
	}
	return string(out), err
}

func (w *world) program(previous bool) (path, name string) {
	if previous {
		return w.previousBinary, "conclave-previous"
	}
	return w.binary, "conclave"
}

// run repeats a command until it succeeds, as an operator does after a timeout or an election. An
// attempt that failed can have taken effect: alreadyDone is the error that a later attempt then gets.
func (w *world) run(alreadyDone string, args ...string) (out string) {
	attempted := false
	mayHaveApplied := false
	w.eventually(available, func() (err error) {
		if i := slices.Index(args, "--out"); i >= 0 && attempted {
			must(os.RemoveAll(w.path(args[i+1])))
		}
		out, err = w.try(args...)
		isDone := alreadyDone != "" && strings.Contains(out, alreadyDone)
		if isDone && mayHaveApplied {
			return nil
		}
		attempted = true
		mayHaveApplied = mayHaveApplied || !isDone
		return err
	})
	return out
}

// runOnHost is run with the binary that is installed on h, for a command that is safe to repeat.
func (w *world) runOnHost(h *host, args ...string) {
	w.eventually(available, func() error {
		_, err := w.tryVersion(h.previousRelease, args...)
		return err
	})
}

// clientArgs returns the arguments of a client command that c sends to h.
func clientArgs(c *cert, h *host, args ...string) []string {
	return slices.Concat(args, []string{"--endpoints", h.ClientURL, "--cacert", c.caFile(), "--cert", c.file(), "--key", c.keyFile()})
}

// ctl runs a client command as the operator.
func (w *world) ctl(alreadyDone string, args ...string) string {
	return w.run(alreadyDone, clientArgs(w.admin, w.endpointHost(nil), args...)...)
}

// endpointHost returns the member that the operator sends commands to.
func (m *model) endpointHost(except *host) *host {
	up := m.hostsWhere(func(h *host) bool { return h.up() && h != except })
	return up[m.step%len(up)]
}

func (w *world) serverFlags(h *host) []string {
	// The strict check would delay most membership changes by five seconds. The preconditions
	// of the actions protect the quorum instead.
	flags := append(h.Flags(cmp.Or(h.memberName, h.name), h.dataDir()),
		"--host-key-file", h.hostKey(), "--election-timeout", "500", "--strict-reconfig-check=false")
	if w.destination != "" && slices.Contains(w.hosts, h) {
		flags = append(flags, w.backupFlags(w.destination)...)
	}
	return slices.Concat(flags, w.secretFlag(h), w.peerFlags(h))
}

func (w *world) secretFlag(h *host) []string {
	if !w.exists(h.secretFile()) {
		return nil
	}
	return []string{"--cluster-secret-file", h.secretFile()}
}

func (w *world) start(h *host, extra ...string) {
	w.listMembers(nil)
	binary, name := w.program(h.previousRelease)
	args := append(w.serverFlags(h), extra...)
	w.record("%s %s & %s=$!", name, strings.Join(args, " "), h.name)
	process, err := testproc.Start(w.command(context.Background(), binary, args...), w.path(h.name+".log"))
	must(err)
	h.process = process
	h.started = true
	h.usesDiscovery = w.autopilot
}

var signalNames = map[syscall.Signal]string{syscall.SIGTERM: "TERM", syscall.SIGKILL: "KILL", syscall.SIGSTOP: "STOP", syscall.SIGCONT: "CONT"}

func (w *world) signal(sig syscall.Signal, hosts ...*host) {
	for _, h := range hosts {
		if !h.hasExited() {
			w.record("kill -%s $%s", signalNames[sig], h.name)
			h.process.Signal(sig)
		}
	}
}

// halt signals the hosts' processes and waits until they have exited.
func (w *world) halt(sig syscall.Signal, hosts ...*host) {
	w.signal(sig, hosts...)
	for _, h := range hosts {
		if !h.process.ExitsWithin(w.timeout) {
			fail(available, "%s does not exit after SIG%s", h.name, signalNames[sig])
		}
		h.started = false
	}
}

// freeze stops the hosts' processes, and waits until none of their threads runs.
func (w *world) freeze(hosts ...*host) {
	w.signal(syscall.SIGSTOP, hosts...)
	for _, h := range hosts {
		must(h.process.Pause())
	}
}
