package wanted

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// units are those of ParseBytes, the longer names first.
var units = []struct {
	name  string
	bytes uint64
}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"GB", 1e9}, {"MB", 1e6}, {"kB", 1e3}, {"B", 1}}

// ParseBytes reads a number of bytes, such as 1000, 500KiB or 10 MiB.
func ParseBytes(text string) (uint64, error) {
	number, unit := text, uint64(1)
	for _, u := range units {
		if rest, ok := strings.CutSuffix(text, u.name); ok {
			number, unit = strings.TrimSpace(rest), u.bytes
			break
		}
	}
	n, err := strconv.ParseUint(number, 10, 64)
	if err != nil || n > math.MaxInt64/unit {
		return 0, fmt.Errorf("%q is not a valid size, such as 500KiB or 10MiB", text)
	}
	return n * unit, nil
}

// formatBytes is the inverse of ParseBytes.
func formatBytes(n uint64) string {
	for _, u := range units {
		if n >= u.bytes && n%u.bytes == 0 && u.bytes > 1 {
			return strconv.FormatUint(n/u.bytes, 10) + u.name
		}
	}
	return strconv.FormatUint(n, 10)
}

// LimitText describes a limit in one line.
func LimitText(l *conclavepb.Limit) string {
	var rates []string
	if l.GetReads() > 0 {
		rates = append(rates, fmt.Sprintf("%d reads", l.GetReads()))
	}
	if l.GetWrites() > 0 {
		rates = append(rates, fmt.Sprintf("%d writes", l.GetWrites()))
	}
	if l.GetBytes() > 0 {
		rates = append(rates, formatBytes(l.GetBytes())+" of keys and values")
	}
	text := l.GetSubject().Text() + ": " + strings.Join(rates, ", ") + " a second"
	if l.GetReportOnly() {
		text += ", only reported"
	}
	return text
}

func (p *parser) limit(n *yaml.Node) error {
	l := &conclavepb.Limit{}
	subjects := 0
	subject := func(key string, set func(string)) field {
		return field{key, scalar("the "+key+" of a limit", func(n *yaml.Node, value string) error {
			emptyName := value == "" && key != "prefix"
			if emptyName || len(value) > maxLimitName {
				return errorAt(n, "the %s of a limit must be 1 to %d bytes long, not %d", key, maxLimitName, len(value))
			}
			if key == "role" {
				p.roleRefs = append(p.roleRefs, roleRef{value, n})
			}
			subjects++
			set(value)
			return nil
		})}
	}

	number := func(key string, to *uint64, parse func(string) (uint64, error)) field {
		return field{key, scalar(key, func(n *yaml.Node, value string) (err error) {
			if *to, err = parse(value); err != nil || *to == 0 {
				return errorAt(n, "%s is %q; it must be a positive number", key, value)
			}
			return nil
		})}
	}
	decimal := func(s string) (uint64, error) { return strconv.ParseUint(s, 10, 63) }

	err := mapping(n, "a limit",
		subject("user", func(v string) { l.Subject = &conclavepb.LimitSubject{Of: &conclavepb.LimitSubject_User{User: v}} }),
		subject("role", func(v string) { l.Subject = &conclavepb.LimitSubject{Of: &conclavepb.LimitSubject_Role{Role: v}} }),
		subject("prefix", func(v string) {
			l.Subject = &conclavepb.LimitSubject{Of: &conclavepb.LimitSubject_Prefix{Prefix: []byte(v)}}
		}),
		number("reads", &l.Reads, decimal), number("writes", &l.Writes, decimal), number("bytes", &l.Bytes, ParseBytes),
		field{"report-only", choice(&l.ReportOnly, "report-only", []string{"true", "false"}, boolValues)},
	)
	switch {
	case err != nil:
		return err
	case subjects != 1:
		return errorAt(n, "a limit requires exactly one of user, role and prefix")
	case l.GetReads()+l.GetWrites()+l.GetBytes() == 0:
		return errorAt(n, "a limit requires reads, writes or bytes (per second)")
	}

	id := "limit " + l.GetSubject().Text()
	if line, ok := p.names[id]; ok {
		return errorAt(n, "%s already has a limit, on line %d", l.GetSubject().Text(), line)
	}
	p.names[id] = n.Line
	p.state.Limits = append(p.state.Limits, l)
	return nil
}

// maxLimitName bounds names and prefixes in limits, in bytes, so that they fit into a key of the state file.
const maxLimitName = maxName - 10
