package settings

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

// YAML's tags for unquoted values that are not strings.
const (
	nullTag = "!!null"
	intTag  = "!!int"
)

// flagText converts a scalar, or a list of scalars, to a flag value. Lists are joined with commas. Strings keep their
// original spelling, so that a name such as 007 or 1.10 is not read as a number.
func (f *settingsFile) flagText(flag Flag, value *yaml.Node) (string, error) {
	switch value.Kind {
	case yaml.AliasNode:
		return f.flagText(flag, value.Alias)
	case yaml.SequenceNode:
		parts := make([]string, len(value.Content))
		for i, part := range value.Content {
			if part.Kind == yaml.SequenceNode {
				return "", errors.New("must be a value or a list of values, not a list of lists")
			}
			var err error
			if parts[i], err = f.flagText(flag, part); err != nil {
				return "", err
			}
		}
		return strings.Join(parts, ","), nil
	case yaml.ScalarNode:
		return f.scalarText(flag, value), nil
	}
	return "", errors.New("must be a value or a list of values, not a mapping")
}

func (f *settingsFile) scalarText(flag Flag, value *yaml.Node) string {
	switch {
	case value.Tag == nullTag && !f.isLiteralNull(flag, value.Value):
		return ""
	case value.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle|yaml.LiteralStyle|yaml.FoldedStyle) != 0:
		return value.Value
	case flag.Boolean:
		return yamlBool(value.Value)
	case flag.duration && value.Tag == intTag:
		f.checkNanoseconds(flag, value)
		return yamlNumber(value) + "ns" // etcd's files write durations as whole nanoseconds
	case flag.number:
		return yamlNumber(value)
	}
	return value.Value
}

// checkNanoseconds warns about a duration without a unit that was probably meant in seconds or
// milliseconds: as nanoseconds it is below 10 ms, or not a whole number of milliseconds.
func (f *settingsFile) checkNanoseconds(flag Flag, value *yaml.Node) {
	n, err := strconv.ParseInt(yamlNumber(value), 10, 64)
	d := time.Duration(n)
	implausible := d < 10*time.Millisecond || d%time.Millisecond != 0
	if err == nil && d > 0 && implausible {
		f.settings.Warnings = append(f.settings.Warnings, fmt.Sprintf("%s, line %d: %s: %d has no unit and means %[4]d nanoseconds, as in etcd; add the unit that you mean, as in %[4]ds or %[4]dms",
			f.path, value.Line, flag.Name, n))
	}
}

// isLiteralNull reports whether null is text, which it is for a name or a token. Everywhere else, and
// in JSON, it means no value, because programs that generate such files write it so.
func (f *settingsFile) isLiteralNull(flag Flag, written string) bool {
	named := flag.Name == "name" || flag.Name == "initial-cluster-token"
	return named && strings.EqualFold(written, "null") && !strings.HasPrefix(strings.TrimSpace(f.text), "{")
}

// yamlBool reads the truth values of YAML 1.1, which etcd's files may have.
func yamlBool(s string) string {
	switch strings.ToLower(s) {
	case "y", "yes", "on":
		return "true"
	case "n", "no", "off":
		return "false"
	}
	return s
}

// yamlNumber normalizes numbers such as 1e4 and 10_000 to 10000. It leaves other text for the flag's parser to reject.
func yamlNumber(value *yaml.Node) string {
	var number any
	if err := value.Decode(&number); err != nil {
		return value.Value
	}
	switch n := number.(type) {
	case int, int64, uint64:
		return fmt.Sprint(n)
	case float64:
		return strconv.FormatFloat(n, 'f', -1, 64)
	}
	return value.Value
}
