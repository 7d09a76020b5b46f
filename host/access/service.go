package access

import (
	"cmp"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/problem"
)

// otherSettings is the code of the problems of a unit that may not use the packaged files.
const otherSettings problem.Code = "unit-has-other-settings"

// searchPath is where systemd looks for a program without a directory; see "Command lines" in systemd.service(5).
var searchPath = []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"}

// PackagedService returns conclave.service, or nil if there is no such unit. It returns a problem.Problem unless that is the
// unit that starts this host's member, takes its settings only from variables, and sees the paths as this process does.
func PackagedService(paths ...string) (Unit, error) {
	// A pattern matches only the instances that are in use. Any instance's name shows whether there is a template.
	units, err := showUnits(PackagedUnit, etcdUnit, "conclave@*.service", "conclave@any.service")
	if err != nil {
		return nil, OtherSettings(PackagedUnit, "cannot be examined (%v)", err)
	}
	return packagedService(units, paths)
}

func packagedService(units []Unit, paths []string) (service Unit, _ error) {
	isPackaged := func(u Unit) bool { return u.value("Id") == PackagedUnit }
	if i := slices.IndexFunc(units, isPackaged); i >= 0 {
		service = units[i]
	}

	for _, other := range units {
		mayBeUsed := other.inUse() || !service.inUse()
		if !isPackaged(other) && other.runsConclave() && mayBeUsed {
			return nil, OtherSettings(filepath.Base(other.value("FragmentPath")), "runs conclave with its own settings")
		}
	}

	if service == nil {
		return nil, nil
	}
	return service, service.checkPackaged(paths)
}

// OtherSettings returns the problem of a unit that may start the member with other settings than those in the packaged files.
func OtherSettings(unit, format string, args ...any) problem.Problem {
	p := problem.New(otherSettings, "cannot tell which settings the member uses: "+unit+" "+format, args...)
	return p.With(problem.Do("pass the member's --config-file, or all of its settings as flags, including --name and --data-dir. "+
		"To see how it is started").RunOnHost("systemctl", "cat", unit))
}

// inUse reports whether the unit is enabled, or has been started and not stopped.
func (u Unit) inUse() bool {
	started := !slices.Contains([]string{"", "inactive"}, u.value("ActiveState"))
	return started || strings.HasPrefix(u.value("UnitFileState"), "enabled")
}

// runsConclave tells the etcd.service of conclave from that of etcd. If "etcd" is conclave, a wrapper runs that too.
func (u Unit) runsConclave() bool {
	switch {
	case u.value("LoadState") != "loaded":
		return false
	case u.value("Id") != etcdUnit:
		return true
	}

	starts := slices.ContainsFunc(u.commands("ExecStart"), func(c command) bool { return isConclave(c.program) })
	return starts || isConclave("etcd")
}

// checkPackaged returns a problem if anything but the unit's variables may select the member's settings or paths.
func (u Unit) checkPackaged(paths []string) error {
	start := u.commands("ExecStart")
	switch state := u.value("LoadState"); {
	case state != "loaded":
		return OtherSettings(PackagedUnit, "is not loaded (%s)", state)
	case u.value("NeedDaemonReload") == "yes":
		return problem.New(otherSettings, "cannot tell which settings the member uses: %s has changed on disk", PackagedUnit).
			With(problem.Do("reload the units, and run this command again").RunOnHost("systemctl", "daemon-reload"))
	case len(start) != 1 || u.value("ExecSearchPath") != "" || !isConclave(start[0].program):
		return OtherSettings(PackagedUnit, "starts another program, such as a wrapper")
	case len(start[0].argv) != 1 || filepath.Base(start[0].argv[0]) != "conclave":
		return OtherSettings(PackagedUnit, "has its own command line in ExecStart=")
	}

	for _, path := range paths {
		if path != "" && u.relocates(path) {
			return OtherSettings(PackagedUnit, "may see another %s than this command", path)
		}
	}
	return nil
}

// relocates reports whether a path may name another file for the service. It has its own working directory.
func (u Unit) relocates(path string) bool {
	if !filepath.IsAbs(path) || cmp.Or(u.value("RootDirectory"), u.value("RootImage")) != "" {
		return true
	}

	return slices.ContainsFunc(u.bindMounts(), func(mount string) bool {
		source, rest, _ := strings.Cut(strings.TrimPrefix(mount, "-"), ":")
		destination, _, _ := strings.Cut(rest, ":")
		return destination != source && within(destination, path)
	})
}

// isConclave reports whether systemd would run conclave's binary for a program, and not a script of that name.
func isConclave(program string) bool {
	candidates := []string{program}
	if !filepath.IsAbs(program) {
		candidates = nil
		for _, dir := range searchPath {
			candidates = append(candidates, filepath.Join(dir, program))
		}
	}

	for _, path := range candidates {
		if target, err := filepath.EvalSymlinks(path); err == nil {
			return strings.HasPrefix(filepath.Base(target), "conclave") && isBinary(target)
		}
	}
	return false
}

func isBinary(path string) bool {
	const elf = "\x7fELF"
	file, err := os.Open(filepath.Clean(path))
	if err != nil {
		return false
	}
	defer file.Close() //nolint:errcheck // it is only read

	magic, _ := io.ReadAll(io.LimitReader(file, int64(len(elf)))) // an unreadable file does not match
	return string(magic) == elf
}
