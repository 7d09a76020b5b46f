package settings

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// checkIsSettings refuses a file that is valid YAML only by accident, such as rich text or NAME=VALUE lines.
// Its keys are all unknown, so the member would start with the defaults.
func checkIsSettings(keys []string) error {
	notName := func(key string) bool { return strings.ContainsAny(key, `\=`) }
	if slices.ContainsFunc(keys, notName) && !slices.ContainsFunc(keys, isFileKey) {
		return errors.New("the file has no settings: save it as plain text, with KEY: VALUE on each line")
	}
	return nil
}

// positionPrefix returns the position of the first occurrence of odd at or after fromLine, as a prefix for a message.
func positionPrefix(text string, fromLine int, odd rune) string {
	lines := strings.Split(text, "\n")
	for i := max(fromLine, 1) - 1; i < len(lines); i++ {
		line := textfile.WithoutComment(lines[i])
		if at := strings.IndexRune(line, odd); at >= 0 {
			return fmt.Sprintf("line %d, character %d: ", i+1, utf8.RuneCountInString(line[:at])+1)
		}
	}
	return ""
}

// keyWithoutSpace matches the mistakes "key:value" and "key=value".
var keyWithoutSpace = lazy.Regexp(`^[\s-]*["']?([A-Za-z0-9_-]+)["']?(:[^\s:/]|\s*=)`)

// serverVariable matches a line of an environment file.
var serverVariable = lazy.Regexp(`^(export +)?(CONCLAVE|ETCD)_\w+=`)

// checkIndentation finds a setting that begins before the column of the first one. YAML takes
// that for the end of the text, and what follows would be ignored.
func checkIndentation(text string) error {
	firstLine := 0
	column := 0
	for i, full := range strings.Split(text, "\n") {
		line := strings.TrimRight(textfile.WithoutComment(full), " \t")
		indent := len(line) - len(strings.TrimLeft(line, " "))
		switch {
		case line == "":
		case strings.HasPrefix(line, "---") || strings.HasPrefix(line, "..."):
			if firstLine > 0 {
				return nil
			}
		case firstLine == 0:
			firstLine = i + 1
			column = indent
		case indent < column:
			return fmt.Errorf("line %d is indented less than line %d, so YAML would ignore it: start all settings in the same column", i+1, firstLine)
		}
	}
	return nil
}

// explainYAML returns why a file cannot be read, if the cause is a common accident of copied
// text. The parser's own error names only the consequence, and often another line.
func explainYAML(text string, parseErr error) error {
	for i, full := range strings.Split(text, "\n") {
		line := textfile.WithoutComment(full)
		indent := line[:len(line)-len(strings.TrimLeft(line, " \t"))]
		setting := keyWithoutSpace().FindStringSubmatch(line)
		odd := strings.IndexFunc(line, textfile.IsTypographic)

		switch {
		case strings.HasPrefix(strings.TrimSpace(line), "```") || strings.HasPrefix(strings.TrimSpace(line), "~~~"):
			return fmt.Errorf("line %d: %s is a Markdown code fence: delete this line and the closing fence", i+1, strings.TrimSpace(line)[:3])
		case odd >= 0:
			r, _ := textfile.RuneAt(line, odd)
			return fmt.Errorf("line %d, character %d: %s", i+1, utf8.RuneCountInString(line[:odd])+1, textfile.Advice(r))
		case strings.Contains(indent, "\t") && strings.TrimSpace(line) != "":
			return fmt.Errorf("line %d, character %d: YAML does not allow a tab for indentation: use spaces", i+1, strings.Index(indent, "\t")+1)
		case setting != nil && isFileKey(setting[1]):
			return fmt.Errorf("line %d: expected %s: followed by a space and the value", i+1, setting[1])
		case serverVariable().MatchString(line):
			return fmt.Errorf("line %d sets a variable, and is not YAML: remove --config-file and load the variables instead, "+
				"with EnvironmentFile= in systemd or --env-file in Docker", i+1)
		}
	}

	message := strings.Join(strings.Fields(parseErr.Error()), " ")
	return fmt.Errorf("%s; write each setting as KEY: VALUE on its own line, indented only within a section", message)
}

// isFileKey reports whether a configuration file may have the key.
func isFileKey(key string) bool {
	if _, ok := fileSections[key]; ok || Known(key) {
		return true
	}
	for _, section := range fileSections {
		if _, ok := section[key]; ok {
			return true
		}
	}
	return false
}
