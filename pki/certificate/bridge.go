package certificate

import (
	"sync"
	"sync/atomic"

	cfssllog "github.com/cloudflare/cfssl/log"
	"github.com/rs/zerolog"
)

// cfssl logs to one writer for the whole process, by default the standard error. The bridge
// replaces that writer before the first signature, and passes everything to the logger of the latest
// Renewer. Without a Renewer it drops the messages.
var (
	installBridge = sync.OnceFunc(func() { cfssllog.SetLogger(bridge{}) })
	bridgeTarget  atomic.Pointer[zerolog.Logger]
)

type bridge struct{}

// LogTo sends cfssl's messages to log, at a lower level than their own, since the important ones are
// also returned as errors.
func LogTo(log zerolog.Logger) {
	installBridge()
	log = log.With().Str("from", "cfssl").Logger()
	bridgeTarget.Store(&log)
}

func (bridge) log(level zerolog.Level, msg string) {
	if log := bridgeTarget.Load(); log != nil {
		log.WithLevel(level).Msg(msg)
	}
}

func (b bridge) Debug(msg string)   { b.log(zerolog.TraceLevel, msg) }
func (b bridge) Info(msg string)    { b.log(zerolog.DebugLevel, msg) }
func (b bridge) Warning(msg string) { b.log(zerolog.InfoLevel, msg) }
func (b bridge) Err(msg string)     { b.log(zerolog.WarnLevel, msg) }
func (b bridge) Crit(msg string)    { b.log(zerolog.WarnLevel, msg) }
func (b bridge) Emerg(msg string)   { b.log(zerolog.ErrorLevel, msg) }
