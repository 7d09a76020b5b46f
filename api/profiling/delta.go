package profiling

import (
	"bytes"
	"context"
	"net/http"
	"runtime/pprof"
	"slices"
	"strconv"
	"time"

	"github.com/google/pprof/profile"

	"github.com/conclave-kv/conclave/internal/base/wait"
)

// deltaProfiles accept the parameter seconds. Profiles that a program adds do not.
var deltaProfiles = []string{"allocs", "block", "goroutine", "goroutineleak", "heap", "mutex", "threadcreate"}

// serveDelta serves the change of a profile during the requested number of seconds.
func serveDelta(w http.ResponseWriter, r *http.Request, p *pprof.Profile) {
	seconds, err := strconv.ParseInt(r.FormValue("seconds"), 10, 64)
	switch {
	case err != nil || seconds <= 0:
		serveError(w, http.StatusBadRequest, `invalid value for "seconds" - must be a positive integer`)
		return
	case !slices.Contains(deltaProfiles, p.Name()):
		serveError(w, http.StatusBadRequest, `"seconds" parameter is not supported for this profile type`)
		return
	case intParameter(r, "debug") != 0:
		serveError(w, http.StatusBadRequest, "seconds and debug params are incompatible")
		return
	}

	delta, err := recordDelta(r.Context(), p, time.Duration(seconds)*time.Second)
	if err != nil {
		serveError(w, http.StatusInternalServerError, err.Error())
		return
	}
	setDownload(w, p.Name()+"-delta")
	_ = delta.Write(w) // it fails only if the client is gone
}

func recordDelta(ctx context.Context, p *pprof.Profile, duration time.Duration) (*profile.Profile, error) {
	before, err := collect(p)
	if err != nil {
		return nil, err
	}

	wait.For(ctx, duration)
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	after, err := collect(p)
	if err != nil {
		return nil, err
	}

	before.Scale(-1)
	delta, err := profile.Merge([]*profile.Profile{before, after})
	if err != nil {
		return nil, err
	}
	delta.TimeNanos = after.TimeNanos
	delta.DurationNanos = after.TimeNanos - before.TimeNanos
	return delta, nil
}

// collect returns the current samples of a profile.
func collect(p *pprof.Profile) (*profile.Profile, error) {
	var encoded bytes.Buffer
	if err := p.WriteTo(&encoded, 0); err != nil {
		return nil, err
	}
	return profile.Parse(&encoded)
}
