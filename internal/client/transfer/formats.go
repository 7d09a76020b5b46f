package transfer

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-kv/conclave/internal/base/term"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

const (
	// base64Mark begins a JSON string that stands for other bytes.
	base64Mark = "$base64:"
	binaryTag  = "!!binary"
	// maxParent bounds the path of a nested map, in bytes, because each of its keys repeats it.
	maxParent = 1024
	// maxSimpleKey is YAML's limit for a key without "?" (YAML 1.2, section 7.4.2).
	maxSimpleKey = 1024
)

// flatten adds the values of a map, with those of its nested maps.
func (s *Set) flatten(n *yaml.Node, parent string) error {
	if n.Kind != yaml.MappingNode {
		return errors.New("it is not a map of keys to values")
	}
	for i := 0; i < len(n.Content); i += 2 {
		name, err := scalar(n.Content[i])
		if n.Content[i].Tag == "!!merge" && n.Content[i+1].Kind == yaml.MappingNode {
			return fmt.Errorf("line %d: merge keys (<<) are not supported", n.Content[i].Line)
		}
		if name = parent + name; err == nil && n.Content[i+1].Kind == yaml.MappingNode && len(name) < maxParent {
			if err := s.flatten(n.Content[i+1], name+"/"); err != nil {
				return err
			}
			continue
		}
		value, valueErr := scalar(n.Content[i+1])
		if n.Style == yaml.FlowStyle && value == "" && n.Content[i+1].Tag == "!!null" { // YAML reads {a:1} as one key
			return fmt.Errorf("line %d: expected KEY: VALUE within the braces", n.Content[i].Line)
		} else if err = cmp.Or(err, valueErr); err != nil {
			return fmt.Errorf("key %q: %w", name, err)
		}
		if err := s.add(name, value); err != nil {
			return err
		}
	}
	return nil
}

// scalar returns text as it is written. Its errors do not contain the text, which may be secret.
func scalar(n *yaml.Node) (string, error) {
	n = cmp.Or(n.Alias, n)
	switch odd, pasted := textfile.OddEdge(n.Value); {
	case n.Kind != yaml.ScalarNode:
		return "", errors.New("lists, aliases of maps and very deep maps are not supported; to store one as text, quote it")
	case n.Tag == binaryTag:
		data, err := base64.StdEncoding.DecodeString(strings.ReplaceAll(n.Value, " ", ""))
		return string(data), err
	case !strings.HasPrefix(n.ShortTag(), "!!"):
		return "", errors.New("tags are not supported; quote text that begins with an exclamation mark")
	case n.Anchor != "" && n.Value == "" && n.Style == 0:
		return "", errors.New("the value is only an anchor; quote text that begins with an ampersand")
	case pasted && n.Style == 0:
		return "", errors.New(textfile.Advice(odd))
	}
	return n.Value, nil
}

func (s *Set) decodeJSON(text string) error {
	if bad, ok := errors.AsType[*json.SyntaxError](json.Unmarshal([]byte(text), new(json.RawMessage))); ok {
		return fmt.Errorf("line %d: invalid JSON; check for a comment, a trailing comma or a missing quote", 1+strings.Count(text[:max(bad.Offset-1, 0)], "\n"))
	}
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	return s.flatten(jsonNode(d), "")
}

// jsonNode reads the next value of valid JSON. Unlike a Go map, a node keeps duplicate keys.
func jsonNode(d *json.Decoder) *yaml.Node {
	token, _ := d.Token()
	n := &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Value: "null"}
	if open, ok := token.(json.Delim); ok {
		for n.Kind = map[json.Delim]yaml.Kind{'{': yaml.MappingNode, '[': yaml.SequenceNode}[open]; d.More(); {
			n.Content = append(n.Content, jsonNode(d))
		}
		_, _ = d.Token() // the closing bracket
	} else if token != nil {
		if n.Value, ok = strings.CutPrefix(fmt.Sprint(token), base64Mark); ok {
			n.Tag = binaryTag
		}
	}
	return n
}

func (s *Set) encodeJSON(out *bytes.Buffer) error {
	text := func(raw string) string {
		if !isText(raw) || strings.HasPrefix(raw, base64Mark) {
			return base64Mark + base64.StdEncoding.EncodeToString([]byte(raw))
		}
		return raw
	}
	object := map[string]string{}
	for name, value := range s.Values {
		object[text(name)] = text(value)
	}
	e := json.NewEncoder(out)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	return e.Encode(object)
}

func isText(s string) bool { return utf8.ValidString(s) && !strings.Contains(s, "\x00") }

var blankLine = regexp.MustCompile(`(?m)^[ \t]+$`)

func (s *Set) decodeYAML(text string) error {
	for d := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document yaml.Node
		switch err := d.Decode(&document); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil && blankLine.MatchString(text): // YAML refuses a tab on an empty line
			clear(s.Values)
			return s.decodeYAML(blankLine.ReplaceAllString(text, ""))
		case err != nil && strings.Contains(err.Error(), "anchor"): // it quotes the text, which may be a password
			return errors.New("a value is not a valid YAML alias; quote text that begins with * or &")
		case err != nil:
			return err
		case document.Content[0].Tag == "!!null":
		case len(s.Values) > 0:
			return fmt.Errorf("line %d: a second YAML document begins; merge the documents into one", document.Line)
		default:
			if err := s.flatten(document.Content[0], ""); err != nil {
				return err
			}
		}
	}
}

func (s *Set) encodeYAML(out *bytes.Buffer) error {
	for _, name := range s.names() {
		key, value := yamlScalar(name), yamlScalar(s.Values[name])
		if len(key) >= maxSimpleKey {
			key = "? " + key + "\n"
		}
		body, complete := strings.CutSuffix(s.Values[name], "\n")
		if lines := strings.Split(body, "\n"); len(lines) > 1 && body == strings.TrimSpace(body) && term.IsPrintable(strings.Join(lines, " ")) {
			value = map[bool]string{true: "|", false: "|-"}[complete] + "\n  " + strings.Join(lines, "\n  ")
		}
		fmt.Fprintf(out, "%s: %s\n", key, value)
	}
	return nil
}

// Other programs also read a word as text, unless it is a keyword of YAML 1.1.
var yamlWord, yamlKeyword = regexp.MustCompile(`^[A-Za-z/][\w./-]*$`), regexp.MustCompile(`(?i)^(y|n|yes|no|on|off|true|false|null)$`)

// yamlScalar returns text on one line. The library's encoder would lose leading line breaks and tabs.
func yamlScalar(s string) string {
	switch {
	case !isText(s):
		return binaryTag + " " + base64.StdEncoding.EncodeToString([]byte(s))
	case yamlWord.MatchString(s) && !yamlKeyword.MatchString(s):
		return s
	}
	return strconv.Quote(s) // YAML has all of Go's escapes
}

// .env files have no specification. These are the rules of Docker Compose, without variables.
var (
	envValue   = `'[^']*'|"(?s:[^"\\]|\\.)*"|[^'"\s].*?`
	envLine    = regexp.MustCompile(`^[ \t]*(?:#.*|(?:export[ \t]+)?([\w.-]+)[ \t]*=(?:[ \t]*(` + envValue + `))??(?:[ \t]+(?:#.*)?)?)?(?:\n|$)`)
	envEscapes = strings.NewReplacer(`\n`, "\n", `\r`, "\r", `\t`, "\t", `\"`, `"`, `\\`, `\`, `\$`, `$`)

	envName, envWord = regexp.MustCompile(`^[A-Za-z_]\w*$`), regexp.MustCompile(`^[\w./:,@%+-]*$`)
)

func (s *Set) decodeEnv(text string) error {
	for line := 1; text != ""; {
		match := envLine.FindStringSubmatch(text)
		if match == nil {
			return fmt.Errorf("line %d: expected NAME=VALUE, with any quotes around the whole value", line)
		}
		name, value := match[1], match[2]
		switch odd, pasted := textfile.OddEdge(value); {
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
		text, line = text[len(match[0]):], line+strings.Count(match[0], "\n")
	}
	return nil
}

// encodeEnv uses no escapes, because programs disagree about them. A shell can source the result safely.
func (s *Set) encodeEnv(out *bytes.Buffer) error {
	for _, name := range s.names() {
		value, quote := s.Values[name], "'"
		if envWord.MatchString(value) {
			quote = ""
		} else if strings.Contains(value, "'") {
			quote = `"`
		}
		switch {
		case !envName.MatchString(name):
			return fmt.Errorf("key %q is not a valid variable name; a JSON file can store any key", name)
		case !isText(value), strings.Contains(value, "\r"), quote == `"` && strings.ContainsAny(value, "\"\\$`"):
			return fmt.Errorf("the value of key %q is binary, or cannot be quoted portably; a JSON file can store any value", name)
		}
		fmt.Fprintf(out, "%s=%s\n", name, quote+value+quote)
	}
	return nil
}
