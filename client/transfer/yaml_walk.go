package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/textfile"
)

// A few lines of aliases can stand for gigabytes, or for a cycle. So a walk has a budget of baseBudget, plus
// budgetPerByte for each byte of the file. A visit of a node costs nodeCost plus the length of its text.
// A file without aliases or merge keys cannot exhaust that.
const (
	baseBudget    = 16 << 20
	budgetPerByte = 32
	nodeCost      = 8
	maxDepth      = 1000 // of lists, the maps in them, and merge keys
)

var (
	errExpansion = errors.New("its aliases expand to too much data; " + putAdvice)
	errTag       = errors.New("tags are not supported; quote text that begins with an exclamation mark, or " + putAdvice)
)

// A yamlWalker turns parsed YAML into keys. It resolves aliases and merge keys.
type yamlWalker struct {
	set    *Set
	budget int64
}

func newYAMLWalker(s *Set, fileSize int) *yamlWalker {
	return &yamlWalker{set: s, budget: baseBudget + budgetPerByte*int64(fileSize)}
}

// visit charges for a node, and checks the bounds.
func (w *yamlWalker) visit(text string, depth int) error {
	w.budget -= nodeCost + int64(len(text))
	switch {
	case w.budget < 0:
		return errExpansion
	case depth > maxDepth:
		return errTooDeep
	}
	return nil
}

// noteTag records that a node is read without its application's tag. Version 0.4.0 loaded such files.
func (w *yamlWalker) noteTag(n *yaml.Node) {
	if hasCustomTag(n) {
		w.set.DroppedTags[n.Line] = true
	}
}

// flatten adds the values of a map, with those of its nested maps.
func (w *yamlWalker) flatten(n *yaml.Node, parent string) error {
	if err := w.set.enterMap(parent); err != nil {
		return atLine(n, err)
	}
	entries, err := w.entries(n, 0)
	if err != nil {
		return err
	}

	for _, e := range entries {
		if e.value.Kind == yaml.MappingNode {
			err = w.flatten(e.value, parent+e.name+"/")
		} else {
			err = w.addValue(parent+e.name, e.value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (w *yamlWalker) addValue(name string, n *yaml.Node) (err error) {
	var value string
	if n.Kind == yaml.SequenceNode {
		var list strings.Builder
		err = w.writeJSON(&list, n, 0)
		value = list.String()
	} else {
		w.noteTag(n)
		value, err = scalar(n)
	}
	if err != nil {
		return fmt.Errorf("key %q: %w", name, err)
	}
	return w.set.add(name, value)
}

// An entry is a key of a map. Its value is not an alias.
type entry struct {
	name  string
	value *yaml.Node
}

// entries returns the entries of a map, followed by those that it merges.
func (w *yamlWalker) entries(n *yaml.Node, depth int) ([]entry, error) {
	w.noteTag(n)

	var own []entry
	var sources []*yaml.Node
	for pair := range slices.Chunk(n.Content, 2) {
		key, value := resolve(pair[0]), resolve(pair[1])
		if n.Style == yaml.FlowStyle && isOmitted(pair[1]) { // YAML reads {a:1} as one key
			return nil, atLine(key, errors.New(`expected KEY: VALUE within the braces; write an empty value as ""`))
		}

		w.noteTag(key)
		name, err := scalar(key)
		if err := cmp.Or(err, w.visit(name, depth)); err != nil {
			return nil, err
		}
		if key.Tag == "!!merge" && value.Kind != yaml.ScalarNode {
			sources = append(sources, value)
		} else {
			own = append(own, entry{name, value})
		}
	}

	if len(sources) == 0 {
		return own, nil
	}
	slices.Reverse(sources) // YAML allows only one merge key. PyYAML accepts more, and prefers the last.
	return w.merge(own, sources, depth+1)
}

// merge appends the entries of maps, or of lists of maps. The first entry with a name hides the later ones
// entirely, even if their values are maps (https://yaml.org/type/merge.html).
func (w *yamlWalker) merge(entries []entry, sources []*yaml.Node, depth int) ([]entry, error) {
	taken := map[string]bool{}
	for _, e := range entries {
		taken[e.name] = true
	}

	for _, source := range sources {
		merged, err := w.sourceEntries(resolve(source), depth)
		if err != nil {
			return nil, err
		}
		for _, e := range merged {
			if err := w.visit(e.name, depth); err != nil {
				return nil, err
			}
			if !taken[e.name] {
				taken[e.name] = true
				entries = append(entries, e)
			}
		}
	}
	return entries, nil
}

func (w *yamlWalker) sourceEntries(source *yaml.Node, depth int) ([]entry, error) {
	if err := w.visit("", depth); err != nil {
		return nil, err
	}
	switch source.Kind {
	case yaml.MappingNode:
		return w.entries(source, depth)
	case yaml.SequenceNode:
		return w.merge(nil, source.Content, depth+1)
	}
	return nil, atLine(source, errors.New("a merge key (<<) takes a map, or a list of maps"))
}

// jsonLiteral matches what JSON writes without quotes.
var jsonLiteral = lazy.Regexp(`^(true|false|null|-?(0|[1-9]\d*)(\.\d+)?([eE][+-]?\d+)?)$`)

// writeJSON writes a list, or a part of one. Scalars keep their spelling: 1.10 is that number, and 007 is a string.
func (w *yamlWalker) writeJSON(out *strings.Builder, n *yaml.Node, depth int) error {
	switch err := w.visit(n.Value, depth); {
	case err != nil:
		return err
	case out.Len() > maxSize:
		return errTooLarge
	case hasCustomTag(n):
		return atLine(n, errTag)
	case n.Kind == yaml.SequenceNode:
		return w.writeArray(out, n, depth+1)
	case n.Kind == yaml.MappingNode:
		return w.writeObject(out, n, depth+1)
	}

	text, err := scalar(n)
	switch {
	case isOmitted(n):
		out.WriteString("null")
	case n.Tag == binaryTag:
		out.Write(quoteJSON(markBinary(text)))
	case n.Tag != "!!str" && jsonLiteral().MatchString(text):
		out.WriteString(text)
	default:
		out.Write(quoteJSON(text))
	}
	return err
}

func (w *yamlWalker) writeArray(out *strings.Builder, n *yaml.Node, depth int) error {
	out.WriteByte('[')
	for i, item := range n.Content {
		if i > 0 {
			out.WriteByte(',')
		}
		if err := w.writeJSON(out, resolve(item), depth); err != nil {
			return err
		}
	}
	out.WriteByte(']')
	return nil
}

func (w *yamlWalker) writeObject(out *strings.Builder, n *yaml.Node, depth int) error {
	entries, err := w.entries(n, depth)
	if err != nil {
		return err
	}

	seen := map[string]bool{}
	out.WriteByte('{')
	for i, e := range entries {
		if seen[e.name] {
			return atLine(n, fmt.Errorf("duplicate key %q", e.name))
		}
		seen[e.name] = true

		if i > 0 {
			out.WriteByte(',')
		}
		out.Write(quoteJSON(markBinary(e.name)))
		out.WriteByte(':')
		if err := w.writeJSON(out, e.value, depth); err != nil {
			return err
		}
	}
	out.WriteByte('}')
	return nil
}

// scalar returns text as it is written. Its errors do not contain the text, which may be secret.
func scalar(n *yaml.Node) (text string, err error) {
	switch odd, pasted := textfile.TypographicEdge(n.Value); {
	case n.Kind != yaml.ScalarNode:
		err = errors.New("a list or a map cannot be the name of a key")
	case n.Tag == binaryTag:
		text, err = decodeBase64(n.Value)
	case !strings.HasPrefix(n.ShortTag(), "!!"): // for other custom tags, see noteTag
		err = errTag
	case n.Anchor != "" && n.Value == "" && n.Style == 0:
		err = errors.New("the value is only an anchor; quote text that begins with an ampersand")
	case pasted && n.Style == 0:
		err = errors.New(textfile.Advice(odd))
	default:
		text = n.Value
	}

	if err != nil {
		return "", atLine(n, err)
	}
	return text, nil
}

func resolve(n *yaml.Node) *yaml.Node { return cmp.Or(n.Alias, n) }

func isOmitted(n *yaml.Node) bool {
	return n.Kind == yaml.ScalarNode && n.Tag == nullTag && n.Value == ""
}

// standardTags are the types that YAML itself defines (https://yaml.org/type/).
var standardTags = []string{
	"!!str", "!!map", "!!seq", "!!int", "!!bool", "!!float", nullTag, binaryTag,
	"!!timestamp", "!!merge", "!!omap", "!!pairs", "!!set", "!!value", "!!yaml",
}

// hasCustomTag reports whether only the file's application knows what a node means, as with !Ref or !!python/name:x.
func hasCustomTag(n *yaml.Node) bool { return !slices.Contains(standardTags, n.ShortTag()) }

func atLine(n *yaml.Node, err error) error { return fmt.Errorf("line %d: %w", n.Line, err) }
