package logging

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/conclave-kv/conclave/internal/base/term"
)

// DefaultFormat returns the format for the outputs of --log-outputs if --log-format is not set:
// text if all of them are terminals, and otherwise JSON.
func DefaultFormat(outputs []string) Format {
	if len(outputs) == 0 {
		outputs = []string{"stderr"}
	}
	for _, name := range outputs {
		terminal := (isStderr(name) && term.IsTerminal(os.Stderr)) || (name == "stdout" && term.IsTerminal(os.Stdout))
		if !terminal {
			return JSON
		}
	}
	return Text
}

// textWriter turns zerolog's JSON lines into lines for people.
type textWriter struct {
	out   io.Writer
	color bool
}

type field struct{ key, value string }

// durationKeys are the keys of zerolog's Dur, which writes a number of milliseconds. A test finds missing ones.
var durationKeys = []string{"took", "waited", "retry-in", "expected-duration"}

var levelColors = map[string]term.Color{"debug": term.Faint, "warn": term.Warn, "error": term.Bad, "fatal": term.Bad, "panic": term.Bad}

// Write writes the time, level, message and fields of one JSON line. A line that is not JSON is
// only escaped, because a log must not lose lines.
func (w textWriter) Write(line []byte) (int, error) {
	parts := []any{term.Escape(strings.TrimSuffix(string(line), "\n"))}
	if fields, ok := fieldsOf(line); ok {
		parts = textParts(fields)
	}
	var b bytes.Buffer
	_ = term.Fprint(term.NewScreen(&b, 0, w.color), append(parts, "\n")...) // a buffer cannot fail
	if _, err := w.out.Write(b.Bytes()); err != nil {
		return 0, err
	}
	return len(line), nil
}

func textParts(fields []field) []any {
	values := map[string]string{}
	for _, f := range fields {
		values[f.key] = f.value
	}

	timestamp := values["ts"]
	if t, err := time.Parse(timeLayout, timestamp); err == nil {
		timestamp = t.Format(time.StampMilli)
	}
	level := values["level"]
	msg := strings.TrimSpace(values["msg"])
	if logger := values["logger"]; logger != "" {
		msg = logger + ": " + msg
	}
	parts := []any{term.Faint.Text(timestamp), " ", levelColors[level].Text(fmt.Sprintf("%-5s", strings.ToUpper(level))), " ", term.Escape(msg)}

	skip := []string{"ts", "level", "msg", "caller", "logger"}
	gap := "  "
	for _, f := range fields {
		if f.value == "" || slices.Contains(skip, f.key) || slices.Contains(skip, NameKey(f.key)) {
			continue
		}

		// Replace a member ID with its name, and skip the separate field with that name.
		if name := values[NameKey(f.key)]; name != "" {
			skip = append(skip, NameKey(f.key))
			if strings.HasSuffix(f.key, "member-id") { // a member and its replacement have the same name
				name += "/" + f.value
			}
			f = field{strings.TrimPrefix(strings.TrimSuffix(f.key, "-id"), "remote-"), name}
		}

		if strings.ContainsAny(f.value, ` "`) {
			f.value = `"` + strings.ReplaceAll(f.value, `"`, `\"`) + `"`
		}
		parts = append(parts, gap, term.Faint.Text(term.Escape(f.key)+"="), term.Escape(f.value))
		gap = " "
	}
	return parts
}

// fieldsOf returns the fields of a JSON object in their order.
func fieldsOf(line []byte) (fields []field, ok bool) {
	d := json.NewDecoder(bytes.NewReader(line))
	if open, err := d.Token(); err != nil || open != json.Delim('{') {
		return nil, false
	}

	for d.More() {
		key, err := d.Token()
		var raw json.RawMessage
		if err != nil || d.Decode(&raw) != nil {
			return nil, false
		}

		f := field{key: fmt.Sprint(key)}
		var list []string
		var millis float64
		switch {
		case json.Unmarshal(raw, &f.value) == nil:
		case json.Unmarshal(raw, &list) == nil:
			f.value = strings.Join(list, ",")
		case slices.Contains(durationKeys, f.key) && json.Unmarshal(raw, &millis) == nil:
			f.value = time.Duration(millis * float64(time.Millisecond)).Round(time.Microsecond).String()
		default:
			f.value = string(raw)
		}
		fields = append(fields, f)
	}
	return fields, true
}
