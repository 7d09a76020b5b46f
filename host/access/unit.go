package access

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A unit has the values of each setting of conclave.service and its drop-in files, in order.
type unit map[string][]string

// readUnit returns the unit that is installed below root. It is empty if there is none.
func readUnit(root string) unit {
	const name = "systemd/system/conclave.service"

	for _, prefix := range []string{"etc", "usr/local/lib", "usr/lib", "lib"} { // in systemd's order
		u := unit{}
		u.read(filepath.Join(root, prefix, name))
		if len(u) == 0 {
			continue
		}

		dropIns, _ := filepath.Glob(filepath.Join(root, "etc", name+".d", "*.conf")) // the pattern is valid
		for _, path := range dropIns {
			u.read(path)
		}
		return u
	}
	return nil
}

func (u unit) read(path string) {
	text, _ := os.ReadFile(filepath.Clean(path)) // a missing file has no settings

	for line := range strings.Lines(string(text)) {
		key, value, found := strings.Cut(line, "=")
		if !found {
			continue
		}

		key = strings.TrimSpace(key)
		value = strings.TrimSpace(value)
		if value == "" { // resets the setting
			delete(u, key)
			continue
		}
		u[key] = append(u[key], value)
	}
}

// user returns the value of User=, or "".
func (u unit) user() string { return u.last("User") }

// A Command says how conclave.service starts the member.
type Command struct {
	Arguments        string // what follows the program; the packaged unit has none
	EnvironmentFiles []string
}

// ServiceCommand returns the zero Command if the unit is not installed.
func ServiceCommand() Command { return readUnit("/").command() }

func (u unit) command() (c Command) {
	_, c.Arguments, _ = strings.Cut(u.last("ExecStart"), " ")
	for _, file := range u["EnvironmentFile"] {
		c.EnvironmentFiles = append(c.EnvironmentFiles, strings.TrimPrefix(file, "-")) // the dash makes it optional
	}
	return c
}

// last returns the value of a setting that has only one, or "".
func (u unit) last(setting string) string {
	values := u[setting]
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1]
}

// managedDirectory returns the directory that contains path, if systemd creates it for the user, or "".
func (u unit) managedDirectory(path string) string {
	for setting, parent := range map[string]string{"StateDirectory": "/var/lib", "LogsDirectory": "/var/log"} {
		for name := range strings.FieldsSeq(strings.Join(u[setting], " ")) {
			if dir := filepath.Join(parent, name); within(dir, path) {
				return dir
			}
		}
	}
	return ""
}

// chowns reports whether the unit changes the owner of a file before each start.
func (u unit) chowns(path string) bool {
	return slices.ContainsFunc(u["ExecStartPre"], func(command string) bool {
		words := strings.Fields(command)
		return strings.HasSuffix(words[0], "chown") && slices.Contains(words, path)
	})
}

// hiddenBy returns the setting that hides a path from the service, or "". A bind mount may make any path visible.
func (u unit) hiddenBy(path string) string {
	if len(u["BindPaths"])+len(u["BindReadOnlyPaths"]) > 0 {
		return ""
	}

	for setting, dirs := range map[string][]string{"ProtectHome": {"/home", "/root", "/run/user"}, "PrivateTmp": {"/tmp", "/var/tmp"}} {
		value := u.last(setting)
		hides := !slices.Contains([]string{"", "no", "false", "off", "0", "read-only"}, strings.ToLower(value))
		if hides && slices.ContainsFunc(dirs, func(dir string) bool { return within(dir, path) }) {
			return setting + "=" + value
		}
	}
	return ""
}
