package logging

import (
	"io"
	"strings"

	"github.com/rs/zerolog"
)

// DebugLines makes each write a line at debug level, for libraries that log text.
func DebugLines(log zerolog.Logger) io.Writer { return debugLines{log} }

type debugLines struct{ log zerolog.Logger }

func (l debugLines) Write(p []byte) (int, error) {
	l.log.Debug().Msg(strings.TrimSpace(string(p)))
	return len(p), nil
}
