package hosts

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

var enabled = flag.Bool("runtimes", false, "run the tests on real container runtimes (needs root)")

// workVariable passes the folder of a run to the process that runs the tests.
const workVariable = "RUNTIMES_WORK"

// workPath returns a path in the folder of this run.
func workPath(elements ...string) string {
	return filepath.Join(os.Getenv(workVariable), filepath.Join(elements...))
}

// parentCgroup is the name of the cgroup that contains those of all hosts.
func parentCgroup() string { return filepath.Base(workPath()) }

// Main is the TestMain of a package that starts hosts. It runs the tests in a child process with new namespaces,
// so that the kernel removes their processes, mounts and links however they exit. The downloads run before that,
// while there is a network.
func Main(m *testing.M, downloads ...func() error) {
	flag.Parse()
	var err error
	switch {
	case !*enabled:
		m.Run()
	case os.Getenv(workVariable) == "":
		err = supervise(downloads)
	default:
		if err = createBridge(); err == nil {
			m.Run()
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "runtimes:", err)
		os.Exit(1)
	}
}

// supervise prepares what needs the network, runs the tests, and removes their files and cgroups.
func supervise(downloads []func() error) (err error) {
	unshare := []string{"unshare", "--mount", "--net", "--pid", "--mount-proc", "--kill-child"}
	if _, err := run(append(unshare, "runc", "--version")...); err != nil {
		return fmt.Errorf("the suite needs Linux, root, runc and the permission to create namespaces: %w", err)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	defer stop()

	dir, err := os.MkdirTemp("", "conclave-runtimes-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, removeCgroups(filepath.Base(dir)), os.RemoveAll(dir)) }()

	if err := prepareFolders(dir); err != nil {
		return err
	}
	for _, download := range downloads {
		if err := download(); err != nil {
			return err
		}
	}

	argv := slices.Concat([]string{"--pdeathsig=KILL"}, unshare, os.Args)
	tests := exec.CommandContext(ctx, "setpriv", argv...)
	tests.Env = append(os.Environ(), workVariable+"="+dir)
	tests.Stdout = os.Stdout
	tests.Stderr = os.Stderr
	return tests.Run()
}

// removeCgroups removes the cgroups with a name from all hierarchies. They are busy until the killed processes
// have exited.
func removeCgroups(name string) error {
	deadline := time.Now().Add(time.Minute)
	for {
		var found []string
		err := filepath.WalkDir("/sys/fs/cgroup", func(path string, entry fs.DirEntry, _ error) error {
			// Other programs' cgroups can disappear during the walk.
			if entry != nil && entry.IsDir() && strings.Contains(path+"/", "/"+name+"/") {
				found = append(found, path)
			}
			return nil
		})

		for _, path := range slices.Backward(found) {
			err = errors.Join(err, os.Remove(path))
		}
		if err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// run runs a program outside of the hosts, and returns its standard output.
func run(argv ...string) (string, error) {
	out, err := output(exec.Command(argv[0], argv[1:]...))
	if err != nil {
		return out, fmt.Errorf("%s: %w", strings.Join(argv, " "), err)
	}
	return out, nil
}

// output returns a command's standard output. The error includes its standard error.
func output(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w\n%s", err, &stderr)
	}
	return string(out), err
}
