package api

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/conclave-kv/conclave/auth"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/kv"
)

const (
	// maxListedWatches bounds the number of watches in a report.
	maxListedWatches = 500
	// maxReportedKey bounds the length of a key in a report, in bytes.
	maxReportedKey = 1 << 10
	// stallThreshold is how long a client may take for an update before its watches count as slow.
	stallThreshold = time.Second
)

type openWatches struct {
	mu      sync.Mutex
	streams map[*watchStream]struct{}
}

// add adds a stream. The caller must call remove when the stream ends.
func (o *openWatches) add(w *watchStream) (remove func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.streams[w] = struct{}{}
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.streams, w)
	}
}

func (o *openWatches) all() []*watchStream {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Collect(maps.Keys(o.streams))
}

// wouldCancel returns how many watches would be canceled if v's permissions applied: those without a user, and
// those with one.
func (o *openWatches) wouldCancel(v *auth.View) (anonymous, denied int64) {
	for _, w := range o.all() {
		for r := range w.updates.Watches() {
			switch {
			case w.authz.checkStillAllowed(r, v) == nil:
			case ownerOf(r) == nil:
				anonymous++
			default:
				denied++
			}
		}
	}
	return anonymous, denied
}

// report lists the watches whose clients do not keep up, or all watches. Those furthest behind
// come first.
func (o *openWatches) report(all bool, now time.Time) *conclavepb.WatchesReport {
	out := &conclavepb.WatchesReport{}
	for _, s := range o.all() {
		blockedFor := s.blockedFor(now)
		for r := range s.updates.Watches() {
			out.Total++
			blockedWithLag := r.Lag > 0 && blockedFor >= stallThreshold
			slow := r.State == kv.WatchBehind || blockedWithLag
			if slow {
				out.Slow++
			}

			if !slow && !all {
				continue
			}
			out.Watches = append(out.Watches, s.reportOf(r, blockedFor, now))
			// Trim in batches, to bound the memory without sorting for each watch.
			if len(out.Watches) >= 2*maxListedWatches {
				out.LeftOut += truncateWatches(out)
			}
		}
	}

	out.LeftOut += truncateWatches(out)
	return out
}

// truncateWatches sorts the list, shortens it to its limit, and returns how many watches it removed.
func truncateWatches(r *conclavepb.WatchesReport) (removed int64) {
	slices.SortFunc(r.Watches, func(a, b *conclavepb.WatchReport) int {
		return cmp.Or(cmp.Compare(b.Lag, a.Lag), cmp.Compare(b.AgeSeconds, a.AgeSeconds))
	})
	n := min(len(r.Watches), maxListedWatches)
	removed = int64(len(r.Watches) - n)
	clear(r.Watches[n:])
	r.Watches = r.Watches[:n]
	return removed
}

// blockedFor returns for how long the client has not read the update that is being sent.
func (w *watchStream) blockedFor(now time.Time) time.Duration {
	if since := w.sendStart.Load(); since != 0 {
		return max(now.Sub(time.Unix(0, since)), 0)
	}
	return 0
}

func (w *watchStream) reportOf(r kv.WatchReport, blockedFor time.Duration, now time.Time) *conclavepb.WatchReport {
	out := &conclavepb.WatchReport{
		Id: strconv.FormatInt(r.ID, 10), Key: []byte(r.Key[:min(len(r.Key), maxReportedKey)]), RangeEnd: []byte(r.End[:min(len(r.End), maxReportedKey)]),
		RemoteAddr: remoteAddr(w.Context()), State: r.State.String(), Revision: r.Revision, Lag: r.Lag, WaitingBytes: int64(r.Bytes),
		AgeSeconds: max(now.Sub(time.Unix(0, r.Made)), 0).Seconds(), BlockedSeconds: blockedFor.Seconds(),
	}
	if owner := ownerOf(r); owner != nil {
		out.User = owner.User
	}
	return out
}
