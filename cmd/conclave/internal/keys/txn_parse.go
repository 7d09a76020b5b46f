package keys

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/cmd/conclave/cmdline"
)

// parseRequest reads one request of a transaction: a put, get or del command
// with its flags and arguments, quoted as in a shell.
func parseRequest(c *cli.Context, line string) (clientv3.Op, error) {
	args, err := splitQuoted(line)
	if err != nil || len(args) < 2 {
		return clientv3.Op{}, fmt.Errorf("invalid txn compare request: %s; use put, get or del with a key, and close all quotes", line)
	}

	// Reuse the parsers of the real commands, with actions that capture the operation instead of sending it.
	var parsed clientv3.Op
	var collect opSink = func(_ *cli.Context, op clientv3.Op) error {
		parsed = op
		return nil
	}
	app := cmdline.NewApp(cmdline.Streams{In: strings.NewReader(""), Out: io.Discard, Err: c.App.ErrWriter}, []*cli.Command{
		putCommand(collect), delCommand(collect),
		getCommand(func(c *cli.Context, req GetRequest) (err error) {
			parsed, err = req.op()
			return err
		}),
	})
	app.Name = c.App.Name
	app.Flags = nil

	request, err := cmdline.Arrange(app, args)
	if err != nil || len(request.Words) == 0 || request.Help {
		return clientv3.Op{}, fmt.Errorf("invalid txn request: %s; use put, get or del with their flags", line)
	}
	return parsed, app.RunContext(c.Context, request.Argv())
}

// splitQuoted splits a line into words. A word in double quotes has Go's
// escapes, one in single quotes none.
func splitQuoted(line string) ([]string, error) {
	var words []string
	for {
		line = strings.TrimLeftFunc(line, unicode.IsSpace)
		if line == "" {
			return words, nil
		}

		var word string
		switch line[0] {
		case '"':
			inner, rest, ok := cutQuoted(line)
			if !ok {
				return nil, fmt.Errorf("unterminated quote in: %s", line)
			}
			word, line = inner, rest
		case '\'':
			inner, rest, ok := strings.Cut(line[1:], "'")
			if !ok {
				return nil, fmt.Errorf("unterminated quote in: %s", line)
			}
			word, line = inner, rest
		default:
			end := strings.IndexFunc(line, unicode.IsSpace)
			if end < 0 {
				end = len(line)
			}
			word, line = line[:end], line[end:]
		}
		words = append(words, word)
	}
}

// compareTargets are the left sides of a comparison.
var compareTargets = map[string]func(string) clientv3.Cmp{
	"c": clientv3.CreateRevision, "create": clientv3.CreateRevision,
	"m": clientv3.ModRevision, "mod": clientv3.ModRevision,
	"ver": clientv3.Version, "version": clientv3.Version,
	"val": clientv3.Value, "value": clientv3.Value,
	"lease": func(key string) clientv3.Cmp { return clientv3.LeaseValue(key) },
}

// parseCompare reads one comparison, target("key") op "value".
func parseCompare(line string) (clientv3.Cmp, error) {
	target, rest, ok := strings.Cut(line, "(")
	if !ok {
		return clientv3.Cmp{}, fmt.Errorf(`malformed comparison: %s; use the form mod("key") > "0", or begin with an empty line if there are no comparisons`, line)
	}
	key, op, value, ok := compareParts(rest)
	if !ok {
		return clientv3.Cmp{}, fmt.Errorf(`malformed comparison: %s; got %s(%q) %s %q; use the form mod("key") > "0"`, line, target, key, op, value)
	}

	left, ok := compareTargets[target]
	if !ok {
		return clientv3.Cmp{}, fmt.Errorf("malformed comparison: %s (unknown target %s); use create, mod, version, value or lease", line, target)
	}
	if !strings.Contains("|=|!=|<|>|", "|"+op+"|") {
		return clientv3.Cmp{}, fmt.Errorf("malformed comparison: %s (unknown operator %s; use =, !=, < or >)", line, op)
	}

	right, err := compareValue(target, value)
	if err != nil {
		return clientv3.Cmp{}, fmt.Errorf("invalid txn compare request: %s; use a number instead of %q", line, value)
	}
	return clientv3.Compare(left(key), op, right), nil
}

// compareParts reads `"key") op "value"`.
func compareParts(s string) (key, op, value string, ok bool) {
	s = strings.TrimLeftFunc(s, unicode.IsSpace)
	if key, s, ok = cutQuoted(s); !ok {
		return key, op, value, false
	}
	if s, ok = strings.CutPrefix(s, ")"); !ok {
		return key, op, value, false
	}

	s = strings.TrimLeftFunc(s, unicode.IsSpace)
	opLen := len(s) - len(strings.TrimLeft(s, "=!<>"))
	op, s = s[:opLen], strings.TrimLeftFunc(s[opLen:], unicode.IsSpace)
	value, s, ok = cutQuoted(s)
	return key, op, value, ok && s == ""
}

// cutQuoted reads a quoted Go string off the front of s.
func cutQuoted(s string) (text, rest string, ok bool) {
	quoted, err := strconv.QuotedPrefix(s)
	if err != nil || quoted[0] == '\'' {
		return "", s, false
	}
	text, err = strconv.Unquote(quoted)
	return text, s[len(quoted):], err == nil
}

// compareValue reads the right side: text for values, a lease id in
// hexadecimal as commands print it, numbers for the rest.
func compareValue(target, s string) (any, error) {
	switch target {
	case "val", "value":
		return s, nil
	case "lease":
		id, err := leaseID(s)
		return int64(id), err
	}
	return strconv.ParseInt(s, 10, 64)
}
