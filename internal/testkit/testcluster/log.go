package testcluster

import (
	"fmt"
	"io"
	"time"

	"github.com/rs/zerolog"
)

// logger returns the member's logger, which writes to the cluster's log and to Options.Log.
func (m *Member) logger() zerolog.Logger {
	c := m.cluster
	writers := []io.Writer{timestamped{&c.log}}
	if c.opts.Log != nil {
		writers = append(writers, c.opts.Log)
	}
	return zerolog.New(io.MultiWriter(writers...)).With().Str("log-of", m.Name).Logger()
}

func (c *Cluster) printLogIfFailed() {
	if c.t.Failed() {
		c.t.Logf("the members' log:\n%s", c.log.String())
	}
}

// timestamped begins each write with the time. zerolog's timestamps have a global format, without milliseconds.
type timestamped struct{ to io.Writer }

func (w timestamped) Write(line []byte) (int, error) {
	_, err := fmt.Fprintf(w.to, "%s %s", time.Now().Format("15:04:05.000"), line)
	return len(line), err
}
