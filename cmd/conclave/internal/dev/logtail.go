package dev

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

const (
	// maxLogTail is how much of a log's end is looked at, maxMessageLen how much of
	// a line is shown, both in bytes.
	maxLogTail    = 64 << 10
	maxMessageLen = 400
)

// lastMessage returns the last message in a member's log, formatted for people: the message and fields of a JSON
// line, or the first line of a crash.
func lastMessage(path string) string {
	f, err := os.Open(path)
	if err != nil {
		return "none (cannot read the log: " + err.Error() + ")"
	}
	defer f.Close() //nolint:errcheck // only read
	if info, err := f.Stat(); err == nil && info.Size() > maxLogTail {
		_, _ = f.Seek(-maxLogTail, io.SeekEnd) // if this fails, read from the start
	}
	tail, _ := io.ReadAll(io.LimitReader(f, maxLogTail)) // a partial read is still useful
	return lastMessageOf(string(tail))
}

func lastMessageOf(tail string) string {
	last := ""
	for line := range strings.Lines(tail) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ") {
			return clip(line) // a stack trace follows
		}
		if line != "" {
			last = line
		}
	}
	if last == "" {
		return "none (the log is empty)"
	}

	var fields map[string]any
	if json.Unmarshal([]byte(last), &fields) != nil {
		return clip(last)
	}
	message := fmt.Sprint(fields["msg"])
	if e, ok := fields["error"]; ok {
		message += fmt.Sprintf(": %v", e)
	}

	var extraFields []string
	for key, value := range fields {
		if !slices.Contains([]string{"level", "ts", "caller", "msg", "error"}, key) {
			extraFields = append(extraFields, fmt.Sprintf("%s=%v", key, value))
		}
	}
	slices.Sort(extraFields)
	if len(extraFields) > 0 {
		message += " (" + strings.Join(extraFields, ", ") + ")"
	}
	return clip(message)
}

func clip(s string) string {
	if len(s) <= maxMessageLen {
		return s
	}
	return strings.ToValidUTF8(s[:maxMessageLen], "") + "..."
}
