package transfer

import (
	"bufio"
	"fmt"
	"io"
	"strings"

	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// .env files have no specification. These are the rules of Docker Compose, without variables.
var (
	// envValue matches a single-quoted, double-quoted or unquoted value. envLine matches a blank line, a comment,
	// or "[export] NAME=VALUE [# comment]", and captures the name and the value.
	envValue   = `'[^']*'|"(?s:[^"\\]|\\.)*"|[^'"\s].*?`
	envLine    = lazy.Regexp(`^[ \t]*(?:#.*|(?:export[ \t]+)?([\w.-]+)[ \t]*=(?:[ \t]*(` + envValue + `))??(?:[ \t]+(?:#.*)?)?)?(?:\n|$)`)
	envEscapes = strings.NewReplacer(`\n`, "\n", `\r`, "\r", `\t`, "\t", `\"`, `"`, `\\`, `\`, `\$`, `$`)

	envName, envWord = lazy.Regexp(`^[A-Za-z_]\w*$`), lazy.Regexp(`^[\w./:,@%+-]*$`)
)

func (s *Set) decodeEnv(in io.Reader) error {
	text, err := readText(in)
	if err != nil {
		return err
	}

	for line := 1; text != ""; {
		match := envLine().FindStringSubmatch(text)
		if match == nil {
			return fmt.Errorf("line %d: expected NAME=VALUE, with any quotes around the whole value", line)
		}

		name, value := match[1], match[2]
		switch odd, pasted := textfile.TypographicEdge(value); {
		case pasted:
			return fmt.Errorf("line %d: %s", line, textfile.Advice(odd))
		case strings.HasPrefix(value, "'"):
			value = value[1 : len(value)-1]
		case strings.HasPrefix(value, `"`):
			value = envEscapes.Replace(value[1 : len(value)-1])
		}
		if name != "" {
			if err := s.add(name, value); err != nil {
				return fmt.Errorf("line %d: %w", line, err)
			}
		}

		text = text[len(match[0]):]
		line += strings.Count(match[0], "\n")
	}
	return nil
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
