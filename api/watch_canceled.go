package api

import (
	"context"
	"errors"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/base/loglimit"
	"github.com/conclave-kv/conclave/kv"
)

// A cancelCause says why this server canceled a watch, or refused to create it.
type cancelCause string

// The causes. docs/operations.md explains each to users.
const (
	causeCompacted   cancelCause = "compacted"   // the watch requested revisions that compaction had already removed
	causeSlow        cancelCause = "slow"        // compaction removed revisions that the client had not read yet
	causeDenied      cancelCause = "denied"      // the user may not read the range
	causeCredentials cancelCause = "credentials" // the user's password or token is no longer valid
	causeCertificate cancelCause = "certificate" // the client's certificate was revoked, or has expired
	causeNoLeader    cancelCause = "no_leader"   // the client requires a leader, and there is none
	causeStopped     cancelCause = "stopped"     // this member is shutting down
	causeInvalid     cancelCause = "invalid"     // the request describes no valid watch
	causeFailed      cancelCause = "failed"      // anything else; the log line has the error
)

var cancelCauses = []cancelCause{
	causeCompacted, causeSlow, causeDenied, causeCredentials, causeCertificate, causeNoLeader, causeStopped, causeInvalid, causeFailed,
}

// causeOf returns the cause for the error that refused or ended a watch.
func causeOf(err error) cancelCause {
	switch {
	case errors.Is(err, auth.ErrPermissionDenied), errors.Is(err, auth.ErrUserEmpty), errors.Is(err, auth.ErrUserNotFound):
		return causeDenied
	case errors.Is(err, auth.ErrInvalidToken), errors.Is(err, auth.ErrOldRevision):
		return causeCredentials
	case errors.Is(err, kv.ErrCompacted), errors.Is(err, kv.ErrEmptyRange), errors.Is(err, kv.ErrDuplicateWatch):
		return causeInvalid
	}
	return causeFailed
}

func newCanceledVec() *prometheus.CounterVec {
	vec := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "conclave_watches_canceled_total",
		Help: "Total number of watches that this member canceled or rejected, by cause."}, []string{"cause"})
	for _, c := range cancelCauses {
		vec.WithLabelValues(string(c)) // creates the series, which then begins at 0
	}
	return vec
}

// watchLog counts and logs the watches that the server cancels. At debug level it also logs
// watches that fall behind or catch up.
type watchLog struct {
	canceled  *prometheus.CounterVec
	cancelLog *loglimit.Burst
	debugLog  *loglimit.Burst // nil: not logged
}

func newWatchLog(log zerolog.Logger, canceled *prometheus.CounterVec) *watchLog {
	l := &watchLog{canceled: canceled, cancelLog: loglimit.NewBurst(log, zerolog.InfoLevel, "canceled more watches")}
	if log.GetLevel() <= zerolog.DebugLevel {
		l.debugLog = loglimit.NewBurst(log, zerolog.DebugLevel, "more watches fell behind or caught up")
	}
	return l
}

func (l *watchLog) close() {
	l.cancelLog.Flush()
	if l.debugLog != nil {
		l.debugLog.Flush()
	}
}

// cancel counts and logs the end of a watch; err may be nil.
func (l *watchLog) cancel(ctx context.Context, cause cancelCause, r kv.WatchReport, compacted int64, err error) {
	l.canceled.WithLabelValues(string(cause)).Inc()
	e := withRange(l.cancelLog.Line(), r).Str("cause", string(cause))
	if compacted > 0 {
		e = e.Int64("compact-revision", compacted)
	}
	if owner := ownerOf(r); owner != nil {
		e = e.Str("user", truncateName(owner.User))
	}
	e.Err(err).Str("remote-addr", remoteAddr(ctx)).Msg("canceled a watch")
}

// logCanceled counts and logs a canceled watch, unless its client canceled it.
func (w *watchStream) logCanceled(u kv.Update) {
	switch {
	case u.Err != nil:
		w.log.cancel(w.Context(), causeOf(u.Err), *u.Ended, 0, u.Err)
	case u.Compacted > 0 && u.Ended.Compacted:
		w.log.cancel(w.Context(), causeCompacted, *u.Ended, u.Compacted, nil)
	case u.Compacted > 0:
		w.log.cancel(w.Context(), causeSlow, *u.Ended, u.Compacted, nil)
	}
}

func (l *watchLog) observe(ctx context.Context, s *kv.Stream) {
	if l.debugLog == nil {
		return
	}
	remote := remoteAddr(ctx)
	s.OnChange(func(r kv.WatchReport) {
		msg := "a watch has caught up"
		if r.State == kv.WatchBehind {
			msg = "a watch fell behind: its client reads slowly, or there was a burst of writes"
		}
		withRange(l.debugLog.Line(), r).Int64("lag", r.Lag).Str("remote-addr", remote).Msg(msg)
	})
}

// withRange adds the range of a watch, and the revision that it has reached. config.WithoutKeys
// hides both fields in logs that leave the host.
func withRange(e *zerolog.Event, r kv.WatchReport) *zerolog.Event {
	if e == nil {
		return nil
	}
	e = e.Str("key", quotedKey(r.Key))
	if r.End != "" {
		e = e.Str("range-end", quotedKey(r.End))
	}
	return e.Int64("revision", r.Revision)
}

// quotedKey returns a key as text: shortened, and with escapes for characters that cannot be printed.
func quotedKey(key string) string {
	text := strconv.Quote(truncateName(key))
	return text[1 : len(text)-1]
}

// maxLoggedName bounds the part of a name or key that is logged, in bytes.
const maxLoggedName = 200

// truncateName returns a name short enough for the log.
func truncateName(name string) string {
	if len(name) <= maxLoggedName {
		return name
	}
	return name[:maxLoggedName] + "..."
}

// cancelAll counts and logs the end of all watches of a stream that the server ends.
func (w *watchStream) cancelAll(ctx context.Context, err error) {
	var cause cancelCause
	switch ctxCause := context.Cause(ctx); {
	case errors.Is(err, kv.ErrClosed), errors.Is(ctxCause, rpctypes.ErrGRPCStopped):
		cause = causeStopped
		err = nil
	case errors.Is(ctxCause, rpctypes.ErrGRPCNoLeader):
		cause = causeNoLeader
		err = nil
	case w.mux.CertificateInvalid(ctx):
		cause = causeCertificate
		err = nil
	case errors.Is(err, kv.ErrCorrupt):
		cause = causeFailed
	default: // the client ended the stream, or disconnected
		return
	}

	for r := range w.updates.Watches() {
		w.log.cancel(ctx, cause, r, 0, err)
	}
}
