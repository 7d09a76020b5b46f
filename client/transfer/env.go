package transfer

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// .env files have no specification. These are the rules of Docker Compose, without variables. Libraries
// expand variables, and return a map, which hides a duplicate name.
var (
	envAssignment = lazy.Regexp(`^(?:export[ \t]+)?([\w.-]+)[ \t]*=`)
	envComment    = lazy.Regexp(`[ \t]#.*`)
	envQuoted     = lazy.Regexp(`(?s)^(?:'[^']*'|"(?:[^"\\]|\\.)*")`)
	envEscapes    = strings.NewReplacer(`\n`, "\n", `\r`, "\r", `\t`, "\t", `\"`, `"`, `\\`, `\`, `\$`, `$`)

	envName, envWord = lazy.Regexp(`^[A-Za-z_]\w*$`), lazy.Regexp(`^[\w./:,@%+-]*$`)
)

const envBlanks = " \t"

var errEnvSyntax = errors.New("expected NAME=VALUE, with any quotes around the whole value")

func (s *Set) decodeEnv(in io.Reader) error {
	text, err := readText(in)
	if err != nil {
		return err
	}

	for line := 1; text != ""; {
		rest, err := s.addEnvEntry(text)
		if err != nil {
			return fmt.Errorf("line %d: %w", line, err)
		}
		line += strings.Count(text[:len(text)-len(rest)], "\n")
		text = rest
	}
	return nil
}

// addEnvEntry reads an empty line, a comment or an assignment, and returns the text after it.
func (s *Set) addEnvEntry(text string) (rest string, err error) {
	text = strings.TrimLeft(text, envBlanks)
	line, rest, _ := strings.Cut(text, "\n")
	if line == "" || line[0] == '#' {
		return rest, nil
	}

	assignment := envAssignment().FindStringSubmatch(line)
	if assignment == nil {
		return "", errEnvSyntax
	}
	value, rest, err := cutEnvValue(text[len(assignment[0]):])
	if err != nil {
		return "", err
	}
	return rest, s.add(assignment[1], value)
}

// cutEnvValue returns the value that follows an equal sign, and the text after its last line.
func cutEnvValue(text string) (value, rest string, err error) {
	value, rest = cutEnvLine(text)
	if strings.HasPrefix(value, "'") || strings.HasPrefix(value, `"`) {
		return cutQuotedEnvValue(strings.TrimLeft(text, envBlanks))
	}
	if odd, pasted := textfile.TypographicEdge(value); pasted {
		return "", "", errors.New(textfile.Advice(odd))
	}
	return value, rest, nil
}

// cutQuotedEnvValue is cutEnvValue for a value in quotes, which may have several lines.
func cutQuotedEnvValue(text string) (value, rest string, err error) {
	quoted := envQuoted().FindString(text)
	trailing, rest := cutEnvLine(text[len(quoted):])
	if quoted == "" || trailing != "" {
		return "", "", errEnvSyntax
	}

	value = quoted[1 : len(quoted)-1]
	if quoted[0] == '"' {
		value = envEscapes.Replace(value)
	}
	return value, rest, nil
}

// cutEnvLine returns the first line without its comment and surrounding blanks, and the other lines.
func cutEnvLine(text string) (line, rest string) {
	line, rest, _ = strings.Cut(text, "\n")
	line = envComment().ReplaceAllString(line, "")
	return strings.Trim(line, envBlanks), rest
}

// encodeEnv uses no escapes, because programs disagree about them. A shell can source the result safely.
func (s *Set) encodeEnv(out *bufio.Writer) error {
	for _, name := range s.names() {
		value := s.Values[name]
		quote := "'"
		if envWord().MatchString(value) {
			quote = ""
		} else if strings.Contains(value, "'") {
			quote = `"`
		}

		switch {
		case !envName().MatchString(name):
			return fmt.Errorf("key %q is not a valid variable name; a JSON file can store any key", name)
		case !isText(value), strings.Contains(value, "\r"), quote == `"` && strings.ContainsAny(value, "\"\\$`"):
			return fmt.Errorf("the value of key %q is binary, or cannot be quoted portably; a JSON file can store any value", name)
		}
		fmt.Fprintf(out, "%s=%s\n", name, quote+value+quote)
	}
	return nil
}
