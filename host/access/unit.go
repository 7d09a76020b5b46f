package access

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// The units that the packages install.
const (
	PackagedUnit = "conclave.service"
	etcdUnit     = "etcd.service" // of conclave-etcd-compat, or of etcd itself
)

// showTimeout bounds one call of systemctl.
const showTimeout = 25 * time.Second

// properties are those that a Unit has.
const properties = "Id,LoadState,ActiveState,UnitFileState,NeedDaemonReload,FragmentPath,User," +
	"ExecStart,ExecStartPre,ExecSearchPath,Environment,EnvironmentFiles,UnsetEnvironment," +
	"StateDirectory,LogsDirectory,ProtectHome,PrivateTmp,BindPaths,BindReadOnlyPaths,RootDirectory,RootImage"

// A Unit has the properties of a service, as "systemctl show" prints them. Some have several lines. The nil Unit
// stands for one that is not installed.
type Unit map[string][]string

// showUnits asks systemd for the installed units with these names or patterns. If systemd does not run, there are none.
func showUnits(names ...string) ([]Unit, error) {
	if _, err := os.Stat("/run/systemd/system"); err != nil { // see sd_booted(3)
		return nil, nil //nolint:nilerr // see above
	}

	ctx, cancel := context.WithTimeout(context.Background(), showTimeout)
	defer cancel()

	// Without --all, a pattern does not match a stopped unit.
	var stderr bytes.Buffer
	show := exec.CommandContext(ctx, "systemctl", append([]string{"show", "--all", "--property=" + properties, "--"}, names...)...)
	show.Stderr = &stderr
	out, err := show.Output()
	if err != nil {
		return nil, fmt.Errorf("systemctl show: %w: %s", err, bytes.TrimSpace(stderr.Bytes()))
	}
	return parseUnits(string(out)), nil
}

// parseUnits reads the output of "systemctl show", which has an empty line between units.
func parseUnits(output string) (units []Unit) {
	for block := range strings.SplitSeq(output, "\n\n") {
		u := Unit{}
		for line := range strings.SplitSeq(block, "\n") {
			if name, value, _ := strings.Cut(line, "="); value != "" {
				u[name] = append(u[name], value)
			}
		}

		if len(u) > 0 && u.value("LoadState") != "not-found" {
			units = append(units, u)
		}
	}
	return units
}

// unitNamed returns nil if systemd does not respond, so that the permissions of the files decide.
func unitNamed(name string) Unit {
	units, _ := showUnits(name)
	if len(units) == 0 {
		return nil
	}
	return units[0]
}

// value returns a property that has one line, or "".
func (u Unit) value(property string) string { return strings.Join(u[property], " ") }

// listEntry matches an entry of a list. systemctl quotes one that has special characters.
var listEntry = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|\S+`)

// list returns the entries of a property. It leaves escape sequences as they are.
func (u Unit) list(property string) (entries []string) {
	for _, entry := range listEntry.FindAllString(u.value(property), -1) {
		entries = append(entries, strings.Trim(entry, `"`))
	}
	return entries
}

// A command is one line of ExecStart or ExecStartPre. systemctl does not quote the words of argv.
type command struct {
	program string
	argv    []string
}

var commandLine = regexp.MustCompile(`^\{ path=(.*?) ; argv\[\]=(.*) ; ignore_errors=`)

// commands returns the zero command for a line in an unknown format.
func (u Unit) commands(property string) []command {
	commands := make([]command, len(u[property]))
	for i, line := range u[property] {
		if match := commandLine.FindStringSubmatch(line); match != nil {
			commands[i] = command{program: match[1], argv: strings.Fields(match[2])}
		}
	}
	return commands
}

// managedDirectory returns the directory that contains path, if systemd creates it for the user, or "".
func (u Unit) managedDirectory(path string) string {
	for property, parent := range map[string]string{"StateDirectory": "/var/lib", "LogsDirectory": "/var/log"} {
		for _, name := range u.list(property) {
			if dir := filepath.Join(parent, name); within(dir, path) {
				return dir
			}
		}
	}
	return ""
}

// chowns reports whether the unit changes the owner of a file before each start.
func (u Unit) chowns(path string) bool {
	return slices.ContainsFunc(u.commands("ExecStartPre"), func(c command) bool {
		return filepath.Base(c.program) == "chown" && slices.Contains(c.argv, path)
	})
}

// bindMounts returns entries of the form SOURCE:DESTINATION:OPTIONS.
func (u Unit) bindMounts() []string {
	return slices.Concat(u.list("BindPaths"), u.list("BindReadOnlyPaths"))
}

// hiddenBy returns the setting that hides a path from the service, or "". A bind mount may make any path visible.
func (u Unit) hiddenBy(path string) string {
	if len(u.bindMounts()) > 0 {
		return ""
	}

	for property, dirs := range map[string][]string{"ProtectHome": {"/home", "/root", "/run/user"}, "PrivateTmp": {"/tmp", "/var/tmp"}} {
		value := u.value(property)
		hides := !slices.Contains([]string{"", "no", "read-only"}, value)
		if hides && slices.ContainsFunc(dirs, func(dir string) bool { return within(dir, path) }) {
			return property + "=" + value
		}
	}
	return ""
}
