package transfer

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-kv/conclave/internal/base/lazy"
	"github.com/conclave-kv/conclave/internal/base/term"
)

const (
	binaryTag = "!!binary"
	nullTag   = "!!null"
	// maxSimpleKey is YAML's limit for a key without "?" (YAML 1.2, section 7.4.2).
	maxSimpleKey = 1024
)

func (s *Set) decodeYAML(in io.Reader) error {
	text, err := readText(in)
	if err != nil {
		return err
	}
	documents, err := parseYAML(text)
	if err != nil {
		return err
	}

	if n := s.opts.Document; n > len(documents) {
		return fmt.Errorf("--document is %d, but the number of YAML documents is %d", n, len(documents))
	} else if n > 0 {
		documents = documents[n-1 : n]
	}

	walker := newYAMLWalker(s, len(text))
	for _, document := range documents {
		root := document.Content[0]
		switch {
		case len(s.Values) > 0:
			return fmt.Errorf("line %d: a second YAML document begins; select one with --document N, from 1 to %d", document.Line, len(documents))
		case root.Kind == yaml.SequenceNode:
			return fmt.Errorf("%w, but a list; %s", errNotMap, putAdvice)
		case root.Kind != yaml.MappingNode:
			return errNotMap
		}
		if err := walker.flatten(root, ""); err != nil {
			return err
		}
	}

	if s.isEtcdResponse() { // JSON is also YAML
		return errors.New("it is a dump of etcdctl get, which can only be read as JSON; set --format json")
	}
	return nil
}

var blankLine = lazy.Regexp(`(?m)^[ \t]+$`)

// version12 matches the directive %YAML 1.2 where it cannot be part of a value: at the start of the file or after
// the end of a document ("..."), with only comments and other directives in between.
var version12 = lazy.Regexp(`((?:^|\n\.\.\.(?:[ \t].*)?\n)(?:[ \t]*(?:[#%].*)?\n)*%YAML[ \t]+)1\.2\b`)

// parseYAML returns the documents that are not empty.
func parseYAML(text string) (documents []*yaml.Node, err error) {
	for d := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document yaml.Node
		switch err := d.Decode(&document); {
		case errors.Is(err, io.EOF):
			return documents, nil
		case err != nil && version12().MatchString(text): // the library accepts only 1.1, and values stay as written in both
			return parseYAML(version12().ReplaceAllString(text, "${1}1.1"))
		case err != nil && blankLine().MatchString(text): // YAML refuses a tab on an empty line
			return parseYAML(blankLine().ReplaceAllString(text, ""))
		case err != nil && strings.Contains(err.Error(), "anchor"): // it quotes the text, which may be a password
			return nil, errors.New("a value is not a valid YAML alias; quote text that begins with * or &")
		case err != nil:
			return nil, err
		case document.Content[0].Tag != nullTag:
			documents = append(documents, &document)
		}
	}
}

func (s *Set) encodeYAML(out *bufio.Writer) error {
	for _, name := range s.names() {
		key, value := yamlScalar(name), yamlScalar(s.Values[name])
		if len(key) >= maxSimpleKey {
			key = "? " + key + "\n"
		}

		// Write printable text of several lines as a literal block: "|" keeps the final newline, and "|-" has none.
		body, endsInNewline := strings.CutSuffix(s.Values[name], "\n")
		if lines := strings.Split(body, "\n"); len(lines) > 1 && body == strings.TrimSpace(body) && term.IsPrintable(strings.Join(lines, " ")) {
			value = map[bool]string{true: "|", false: "|-"}[endsInNewline] + "\n  " + strings.Join(lines, "\n  ")
		}
		fmt.Fprintf(out, "%s: %s\n", key, value)
	}
	return nil
}

// A yamlWord needs no quotes, unless it is a yamlKeyword, which YAML 1.1 reads as a boolean or null.
var yamlWord, yamlKeyword = lazy.Regexp(`^[A-Za-z/][\w./-]*$`), lazy.Regexp(`(?i)^(y|n|yes|no|on|off|true|false|null)$`)

// yamlScalar returns text on one line. The library's encoder would lose leading line breaks and tabs.
func yamlScalar(s string) string {
	switch {
	case !isText(s):
		return binaryTag + " " + base64.StdEncoding.EncodeToString([]byte(s))
	case yamlWord().MatchString(s) && !yamlKeyword().MatchString(s):
		return s
	}
	return strconv.Quote(s) // YAML has all of Go's escapes
}
