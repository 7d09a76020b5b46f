//go:build interop

package cluster_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// systemctl is the name by which this test binary stands in for systemd, which cannot
// run on the hosts of a lan.
const systemctl = "systemctl"

// runSystemctl emulates the documented commands: `daemon-reload`, `stop NAME` and `start NAME`. start returns when
// a Type=notify service reports readiness, or a Type=oneshot service exits. `enable --now --no-block NAME` acts
// like start; scripts do not wait for it. Limits and restarts are not emulated.
func runSystemctl(args []string) error {
	if len(args) == 4 && slices.Equal(args[:3], []string{"enable", "--now", "--no-block"}) {
		args = []string{"start", args[3]}
	}
	switch {
	case len(args) == 1 && args[0] == "daemon-reload":
		return nil
	case len(args) == 2 && args[0] == "stop":
		return stopService(args[1])
	case len(args) != 2 || args[0] != "start":
		return fmt.Errorf("unsupported command %q", args)
	}

	unit, err := findUnit(args[1])
	if err != nil {
		return err
	}
	service := service{unit: unit, pid: pidFile(args[1]), socket: "@" + args[1]} // abstract socket names are per host
	if service.env, err = environmentFile(unit["EnvironmentFile"]); err != nil {
		return err
	}
	if err := service.prepare(); err != nil {
		return err
	}

	switch unit["Type"] {
	case "oneshot":
		cmd, err := service.command(unit["ExecStart"])
		if err != nil {
			return err
		}
		return cmd.Run()
	case "notify":
		return service.awaitReady()
	}
	return fmt.Errorf("unsupported Type=%s", unit["Type"])
}

// service is one start of a unit.
type service struct {
	unit   map[string]string
	env    []string
	pid    string // path of the PID file
	socket string
	user   *syscall.Credential // nil: root
}

// prepare creates the state directories and runs ExecStartPre.
func (s *service) prepare() error {
	if name := s.unit["User"]; name != "" {
		found, err := user.Lookup(name)
		if err != nil {
			return err
		}
		uid, _ := strconv.Atoi(found.Uid)
		gid, _ := strconv.Atoi(found.Gid)
		s.user = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}

	for name := range strings.FieldsSeq(s.unit["StateDirectory"]) {
		dir := filepath.Join("/var/lib", name)
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return err
		}
		if s.user != nil {
			if err := os.Chown(dir, int(s.user.Uid), int(s.user.Gid)); err != nil {
				return err
			}
		}
	}

	// The prefix "-" allows the command to fail, and "+" runs it as root.
	line, optional := strings.CutPrefix(s.unit["ExecStartPre"], "-")
	line, asRoot := strings.CutPrefix(line, "+")
	if line == "" {
		return nil
	}

	cmd, err := s.command(line)
	if err != nil {
		return err
	}
	if asRoot {
		cmd.SysProcAttr.Credential = nil
	}
	if err := cmd.Run(); err != nil && !optional {
		return err
	}
	return nil
}

func (s *service) command(line string) (*exec.Cmd, error) {
	argv, err := execWords(line, s.env)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir = s.unit["WorkingDirectory"]
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.Env = append(s.env, "PATH="+os.Getenv("PATH"), "NOTIFY_SOCKET="+s.socket)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.user}
	return cmd, nil
}

// awaitReady starts the service, and returns when it reports readiness or exits.
func (s *service) awaitReady() error {
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: s.socket, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer conn.Close()

	cmd, err := s.command(s.unit["ExecStart"])
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	if err := os.WriteFile(s.pid, []byte(strconv.Itoa(cmd.Process.Pid)), 0o600); err != nil {
		return err
	}

	ended := make(chan error, 1)
	go func() { ended <- errors.Join(errors.New("the service has exited"), cmd.Wait()); conn.Close() }()
	state := make([]byte, 1024)
	for {
		n, err := conn.Read(state)
		if err != nil {
			return <-ended
		}
		if strings.Contains(string(state[:n]), "READY=1") {
			return nil
		}
	}
}

func pidFile(name string) string { return filepath.Join("/var/lib", name+".pid") }

// stopService returns when the process has exited.
func stopService(name string) error {
	text, err := os.ReadFile(pidFile(name))
	if err != nil {
		return err
	}
	pid, err := strconv.Atoi(string(text))
	if err != nil {
		return err
	}
	if err := syscall.Kill(pid, syscall.SIGTERM); err != nil {
		return err
	}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		if errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
			return nil
		}
	}
	return fmt.Errorf("process %d of %s did not exit", pid, name)
}

// findUnit returns the settings in a unit file. The operator's file takes precedence over the package's.
func findUnit(name string) (map[string]string, error) {
	var text []byte
	var err error
	for _, dir := range []string{"/etc/systemd/system", "/usr/lib/systemd/system"} {
		if text, err = os.ReadFile(filepath.Join(dir, name+".service")); err == nil {
			break
		}
	}
	unit := map[string]string{}
	for line := range strings.Lines(strings.ReplaceAll(string(text), "\\\n", " ")) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(key, "#") {
			unit[key] = value
		}
	}
	return unit, err
}

// environmentFile reads what EnvironmentFile= names; a file with a hyphen in
// front may be missing.
func environmentFile(path string) (env []string, err error) {
	path, optional := strings.CutPrefix(path, "-")
	text, err := os.ReadFile(path)
	if optional && errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for line := range strings.Lines(string(text)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(key, "#") {
			env = append(env, key+"="+strings.Trim(value, `"`))
		}
	}
	return env, err
}

// execWords splits a command line as described in systemd.service(5): quotes group words, a backslash escapes the
// next character, and ${NAME} is a variable.
func execWords(line string, env []string) ([]string, error) {
	var out []string
	var word strings.Builder
	quote := rune(0)
	inWord := false
	runes := []rune(line)
	for i := 0; i < len(runes); i++ {
		switch r := runes[i]; {
		case r == '\\' && i+1 < len(runes):
			i++
			word.WriteRune(runes[i])
			inWord = true
		case r == quote && quote != 0:
			quote = 0
		case quote == 0 && (r == '"' || r == '\''):
			quote = r
			inWord = true
		case quote == 0 && r == ' ':
			if inWord {
				out = append(out, word.String())
			}
			word.Reset()
			inWord = false
		default:
			word.WriteRune(r)
			inWord = true
		}
	}

	if quote != 0 {
		return nil, fmt.Errorf("unterminated quote in %q", line)
	}
	if inWord {
		out = append(out, word.String())
	}

	for i, w := range out {
		for _, kv := range env {
			key, value, _ := strings.Cut(kv, "=")
			w = strings.ReplaceAll(w, "${"+key+"}", value)
		}
		out[i] = w
	}

	if len(out) == 0 {
		return nil, errors.New("ExecStart= is empty")
	}
	return out, nil
}
