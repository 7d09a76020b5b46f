package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/rs/zerolog"

	"github.com/conclave-kv/conclave/internal/base/logging"
	"github.com/conclave-kv/conclave/internal/base/loglimit"
	"github.com/conclave-kv/conclave/mesh"
)

// raftLogger is the bridge from the library's hclog to zerolog. It logs raft's errors as
// warnings, because elections and unreachable peers are ordinary events of a cluster. While a
// peer is unreachable or the quorum is missing, raft repeats the same lines, so raftLogger
// counts repeated lines instead of logging each.
type raftLogger struct {
	log     zerolog.Logger
	name    string
	args    []any
	repeats *loglimit.Lines
}

func newRaftLogger(log zerolog.Logger, name string) hclog.Logger {
	return &raftLogger{log: log, name: name, repeats: &loglimit.Lines{}}
}

// logBurst is how many lines with the same text are logged before further ones are only counted.
// It is more than one because elections may follow each other. For lines about a peer it is one.
const logBurst = 10

// routineLines are the lines of raft that accompany every election or reconnection, with lower levels.
var routineLines = map[string]hclog.Level{
	"pipelining replication":                            hclog.Debug,
	"aborting pipeline replication":                     hclog.Debug,
	"added peer, starting replication":                  hclog.Debug,
	"rejecting pre-vote request since we have a leader": hclog.Debug,
	"failed to heartbeat to":                            hclog.Debug, // "failed to contact" says the same, and has the peer's ID

	// A follower that starts later than the leader lacks its first entries.
	"failed to get previous log":                 hclog.Info,
	"appendEntries rejected, sending older logs": hclog.Info,
}

// completeLines replace messages of raft that are only the beginning of a sentence.
var completeLines = map[string]string{
	"failed to contact":          "no response from a peer",
	"failed to appendEntries to": "failed to replicate to a peer",
}

// serverKeys are the keys of raft's fields that describe servers.
var serverKeys = []string{
	"peer", "server", "server-id", "servers", "leader", "leader-id", "last-leader-id", "follower", "candidate", "node", "from", "target", "id",
}

// Log writes one line. args are alternating keys and values.
func (l *raftLogger) Log(level hclog.Level, msg string, args ...any) {
	if lower, ok := routineLines[msg]; ok {
		level = lower
	}
	if i := slices.Index(args, any("last-leader-id")); i >= 0 && i+1 < len(args) && formatValue(args[i+1]) == "" {
		level = hclog.Info // no leader was lost, as in the first election
	}
	if !l.enabled(level) {
		return
	}

	// Repetitions are counted by message and, if the line names one, by peer.
	fields := append(slices.Clone(l.args), args...)
	key := msg
	burst := logBurst
	for i := 0; i+1 < len(fields); i += 2 {
		if name := fmt.Sprint(fields[i]); name == "peer" || name == "server-id" || name == "target" {
			key = msg + " " + formatValue(fields[i+1])
			burst = 1
		}
	}

	suppressed := 0
	if outputLevel := zerologLevel(level); outputLevel != zerolog.DebugLevel {
		if l.isPeerDownNoise(fields) {
			level = hclog.Debug
		} else if count, ok := l.repeats.Due(key, burst, time.Now()); !ok {
			return
		} else {
			suppressed = count
		}
	}

	l.write(level, msg, fields, suppressed)
}

// isPeerDownNoise reports whether a line only says that a peer is starting, stopping or not connected. The mesh
// logs a missing connection too, with the reason.
func (l *raftLogger) isPeerDownNoise(fields []any) bool {
	return slices.ContainsFunc(fields, func(f any) bool {
		err, ok := f.(error)
		if refused, isCallErr := errors.AsType[*mesh.CallError](err); isCallErr && refused.Code == mesh.CodeNoHandler {
			return true
		}
		return ok && errors.Is(err, mesh.ErrUnreachable)
	})
}

// write writes a line. It renames repeated keys, because readers of JSON use only one of them.
func (l *raftLogger) write(level hclog.Level, msg string, fields []any, suppressed int) {
	event := l.log.WithLevel(zerologLevel(level)).Str("logger", l.name)
	taken := map[string]bool{"level": true, "ts": true, "caller": true, "msg": true, "logger": true, "repeated": true}
	for i := 0; i+1 < len(fields); i += 2 {
		name := fmt.Sprint(fields[i])
		for taken[name] {
			name = l.name + "-" + name
		}
		taken[name] = true
		value := formatValue(fields[i+1])
		event = event.Str(name, value)

		if nameKey := logging.NameKey(name); slices.Contains(serverKeys, name) && !taken[nameKey] {
			if names := logging.NamesIn(event, value); names != "" {
				taken[nameKey] = true
				event = event.Str(nameKey, names)
			}
		}
	}
	if suppressed > 0 {
		event = event.Int("repeated", suppressed)
	}
	event.Msg(cmp.Or(completeLines[msg], msg))
}

// formatValue renders a value, including the library's deferred formats.
func formatValue(value any) string {
	if f, ok := value.(hclog.Format); ok && len(f) > 0 {
		return fmt.Sprintf(fmt.Sprint(f[0]), f[1:]...)
	}
	return fmt.Sprint(value)
}

func zerologLevel(level hclog.Level) zerolog.Level {
	switch level {
	case hclog.Trace, hclog.Debug:
		return zerolog.DebugLevel
	case hclog.Warn, hclog.Error:
		return zerolog.WarnLevel
	default:
		return zerolog.InfoLevel
	}
}

func (l *raftLogger) enabled(level hclog.Level) bool {
	return zerologLevel(level) >= l.log.GetLevel()
}

func (l *raftLogger) Trace(msg string, args ...any) { l.Log(hclog.Trace, msg, args...) }
func (l *raftLogger) Debug(msg string, args ...any) { l.Log(hclog.Debug, msg, args...) }
func (l *raftLogger) Info(msg string, args ...any)  { l.Log(hclog.Info, msg, args...) }
func (l *raftLogger) Warn(msg string, args ...any)  { l.Log(hclog.Warn, msg, args...) }
func (l *raftLogger) Error(msg string, args ...any) { l.Log(hclog.Error, msg, args...) }

func (l *raftLogger) IsTrace() bool { return false }
func (l *raftLogger) IsDebug() bool { return l.enabled(hclog.Debug) }
func (l *raftLogger) IsInfo() bool  { return l.enabled(hclog.Info) }
func (l *raftLogger) IsWarn() bool  { return l.enabled(hclog.Warn) }
func (l *raftLogger) IsError() bool { return l.enabled(hclog.Error) }

func (l *raftLogger) ImpliedArgs() []any { return l.args }
func (l *raftLogger) Name() string       { return l.name }

func (l *raftLogger) With(args ...any) hclog.Logger {
	c := *l
	c.args = slices.Concat(l.args, args)
	return &c
}

// Named and ResetNamed return a logger with another name.
func (l *raftLogger) Named(name string) hclog.Logger      { return newRaftLogger(l.log, name) }
func (l *raftLogger) ResetNamed(name string) hclog.Logger { return newRaftLogger(l.log, name) }

// SetLevel does nothing. The zerolog logger decides the level.
func (l *raftLogger) SetLevel(hclog.Level) {}

func (l *raftLogger) GetLevel() hclog.Level {
	if l.IsDebug() {
		return hclog.Debug
	}
	return hclog.Info
}

func (l *raftLogger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return log.New(l.StandardWriter(nil), "", 0)
}

func (l *raftLogger) StandardWriter(*hclog.StandardLoggerOptions) io.Writer {
	return writerFunc(func(p []byte) (int, error) {
		l.Info(string(p))
		return len(p), nil
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
