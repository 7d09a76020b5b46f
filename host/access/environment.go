package access

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Environ returns the variables that the unit sets for its service, as NAME=value. Its files override Environment=.
func (u Unit) Environ() ([]string, error) {
	environ := u.list("Environment")

	for _, line := range u["EnvironmentFiles"] {
		pattern, _, _ := strings.Cut(line, " (ignore_errors=")
		paths, _ := filepath.Glob(pattern) // an invalid pattern is a file's name
		if len(paths) == 0 {
			paths = []string{pattern}
		}

		for _, path := range paths {
			variables, err := ReadEnvironmentFile(path)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
			environ = assign(environ, variables...)
		}
	}

	unset := u.list("UnsetEnvironment")
	return slices.DeleteFunc(environ, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(unset, name) || slices.Contains(unset, variable)
	}), nil
}

// assign adds variables, and removes earlier ones with their names.
func assign(environ []string, variables ...string) []string {
	for _, variable := range variables {
		name, _, _ := strings.Cut(variable, "=")
		environ = slices.DeleteFunc(environ, func(earlier string) bool { return strings.HasPrefix(earlier, name+"=") })
		environ = append(environ, variable)
	}
	return environ
}

// The characters that systemd takes for white space.
const (
	blanks   = " \t"
	newlines = "\n\r"
)

var variableName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// ReadEnvironmentFile returns the variables in a file, as NAME=value. The syntax is that of EnvironmentFile= in
// systemd.exec(5). As in systemd 254 and later, a backslash does not continue a comment.
func ReadEnvironmentFile(path string) (environ []string, err error) {
	content, err := os.ReadFile(filepath.Clean(path))

	for text := string(content); text != ""; {
		text = strings.TrimLeft(text, blanks+newlines)
		line, rest := cutBefore(text, newlines)
		name, _, assigns := strings.Cut(line, "=")
		if !assigns || line[0] == '#' || line[0] == ';' {
			text = rest
			continue
		}

		var value string
		value, text = cutValue(text[len(name)+1:])
		if name = strings.TrimRight(name, blanks); variableName.MatchString(name) {
			environ = assign(environ, name+"="+value)
		}
	}
	return environ, err
}

// cutBefore splits text before the first of some characters, or else at its end.
func cutBefore(text, characters string) (before, rest string) {
	if i := strings.IndexAny(text, characters); i >= 0 {
		return text[:i], text[i:]
	}
	return text, ""
}

// cutValue reads a value: any number of quoted parts, and then an unquoted one, in which quotes have no meaning.
func cutValue(text string) (value, rest string) {
	for {
		var part string
		switch text = strings.TrimLeft(text, blanks); {
		case strings.HasPrefix(text, "'"):
			part, text, _ = strings.Cut(text[1:], "'")
		case strings.HasPrefix(text, `"`):
			part, text = cutDoubleQuoted(text[1:])
		default:
			part, text = cutUnquoted(text)
			return value + part, text
		}
		value += part
	}
}

// cutDoubleQuoted reads up to the closing quote. A backslash escapes only what it does in a shell.
func cutDoubleQuoted(text string) (value, rest string) {
	for {
		plain, rest := cutBefore(text, `"\`)
		value += plain
		if len(rest) < 2 || rest[0] == '"' {
			return value, rest[min(1, len(rest)):]
		}

		switch escaped := rest[1:2]; {
		case strings.Contains("\"\\`$", escaped):
			value += escaped
		case escaped != "\n":
			value += rest[:2]
		}
		text = rest[2:]
	}
}

// cutUnquoted reads up to the end of the line. A backslash continues the line, or escapes any other character.
func cutUnquoted(text string) (value, rest string) {
	for {
		plain, rest := cutBefore(text, newlines+`\`)
		switch {
		case rest == `\`:
			return value + plain, ""
		case !strings.HasPrefix(rest, `\`):
			return value + strings.TrimRight(plain, blanks), rest
		}

		value += plain + strings.Trim(rest[1:2], newlines)
		text = rest[2:]
	}
}
