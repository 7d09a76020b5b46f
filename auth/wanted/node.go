package wanted

import (
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// errorAt returns an error that names the line. It hides a hash that a typing error has made part of a name.
func errorAt(n *yaml.Node, format string, args ...any) error {
	return fmt.Errorf("line %d: %s", n.Line, bcryptHash().ReplaceAllString(fmt.Sprintf(format, args...), "<hash>"))
}

var bcryptHash = lazy.Regexp(`\$2[a-z]?\$\d\d\$[./A-Za-z0-9]+`)

// pastedSpace matches a key that a special space joins to its value.
var pastedSpace = lazy.Regexp(`^[a-z-]+:[^\P{Zs} ]`)

// checkPasted refuses characters from a web page in keys, and around values without quotes: they
// would become part of a name or a prefix. A value in straight quotes may have any character. It also
// refuses tags, because "prefix: !app" would be the empty prefix.
func checkPasted(n *yaml.Node) error {
	for i, child := range n.Content {
		odd, found := textfile.TypographicEdge(child.Value)
		isKey := n.Kind == yaml.MappingNode && i%2 == 0
		joinedToValue := n.Kind != yaml.MappingNode && pastedSpace().MatchString(child.Value)
		if !found && (isKey || joinedToValue) {
			odd, found = textfile.RuneAt(child.Value, strings.IndexFunc(child.Value, textfile.IsTypographic))
		}

		if strings.HasPrefix(child.Tag, "!") && !strings.HasPrefix(child.Tag, "!!") {
			return errorAt(child, "YAML tags are not supported: put a value that begins with ! in quotes")
		}
		if found && child.Style == 0 {
			return errorAt(child, "%s", textfile.Advice(odd))
		}

		if err := checkPasted(child); err != nil {
			return err
		}
	}
	return nil
}

// A reader parses the value of one key.
type reader func(*yaml.Node) error

// field is an allowed key of a mapping.
type field struct {
	key  string
	read reader
}

// keepPassword is the only valid value of the key password.
const keepPassword = "keep"

// mapping parses a mapping with known keys, each given at most once. label names the mapping in errors.
func mapping(n *yaml.Node, label string, known ...field) error {
	if n.Kind != yaml.MappingNode {
		return errorAt(n, "%s must be a mapping with the keys: %s", label, keysOf(known))
	}

	seen := map[string]bool{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key := n.Content[i]
		fieldIndex := slices.IndexFunc(known, func(f field) bool { return f.key == key.Value })
		name, _, joined := strings.Cut(key.Value, ":") // the rest may be a password
		keepsPassword := fieldIndex >= 0 && n.Content[i+1].Value == keepPassword
		switch {
		case name == "password" && !keepsPassword:
			return errorAt(key, "plaintext passwords are not accepted: specify a bcrypt hash as password-hash")
		case joined:
			return errorAt(key, "a space is missing after %q", name+":")
		case fieldIndex < 0:
			return errorAt(key, "unknown key %q in %s; valid keys are %s", key.Value, label, keysOf(known))
		case seen[key.Value]:
			return errorAt(key, "duplicate key %q in %s", key.Value, label)
		}

		seen[key.Value] = true
		if err := known[fieldIndex].read(n.Content[i+1]); err != nil {
			return err
		}
	}
	return nil
}

func keysOf(known []field) string {
	var keys []string
	for _, f := range known {
		keys = append(keys, f.key)
	}
	return strings.Join(keys, ", ")
}

// list reads each element of a list. An empty value is an empty list.
func list(label string, each reader) reader {
	return func(n *yaml.Node) error {
		if n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" {
			return nil
		}
		if n.Kind != yaml.SequenceNode {
			return errorAt(n, "%s must be a list", label)
		}
		for _, e := range n.Content {
			if err := each(e); err != nil {
				return err
			}
		}
		return nil
	}
}

// scalar passes a value to use as literal text, so that a name such as 007 is not read as a number. Its own
// errors do not contain the value, which may be secret.
func scalar(label string, use func(n *yaml.Node, value string) error) reader {
	return func(n *yaml.Node) error {
		if n.Kind != yaml.ScalarNode || n.ShortTag() == "!!null" {
			return errorAt(n, "%s must be a string", label)
		}
		value := n.Value
		if n.ShortTag() == "!!binary" && n.Decode(&value) != nil {
			return errorAt(n, "%s is not valid base64", label)
		}
		return use(n, value)
	}
}

// text stores a scalar.
func text(to *string, label string) reader {
	return scalar(label, func(_ *yaml.Node, value string) error {
		*to = value
		return nil
	})
}

// choice parses a value that must be one of a few, in upper or lower case.
func choice[T any](to *T, label string, names []string, values map[string]T) reader {
	return scalar(label, func(n *yaml.Node, input string) error {
		value, ok := values[strings.ToLower(input)]
		if !ok {
			return errorAt(n, "%s is %q; it must be %s", label, input, strings.Join(names, " or "))
		}
		*to = value
		return nil
	})
}
