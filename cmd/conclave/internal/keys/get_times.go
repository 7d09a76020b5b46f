package keys

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/exit"
	"github.com/conclave-kv/conclave/cmd/conclave/internal/session"
	"github.com/conclave-kv/conclave/internal/storage/timeline"
)

// A timedFilter is a filter by revision that was specified as a time.
type timedFilter struct {
	at        time.Time
	option    func(int64) clientv3.OpOption
	revOffset int64 // 1 for a minimum, which selects the revisions after the time
}

var revisionFilters = []struct {
	flag   string
	option func(int64) clientv3.OpOption
}{
	{"min-create-rev", clientv3.WithMinCreateRev}, {"max-create-rev", clientv3.WithMaxCreateRev},
	{"min-mod-rev", clientv3.WithMinModRev}, {"max-mod-rev", clientv3.WithMaxModRev},
}

// readRevisions reads the flags that take a revision or a time.
func (r *GetRequest) readRevisions(c *cli.Context) (err error) {
	if r.At, err = session.At(c); err != nil {
		return err
	}
	if rev := c.Int64("rev"); rev > 0 {
		r.Opts = append(r.Opts, clientv3.WithRev(rev))
	}

	revisions := map[string]int64{}
	for _, f := range revisionFilters {
		if !c.IsSet(f.flag) {
			continue
		}
		rev, err := strconv.ParseInt(c.String(f.flag), 0, 64)
		if err == nil {
			revisions[f.flag] = rev
			r.Opts = append(r.Opts, f.option(max(rev, 0)))
			continue
		}

		filter := timedFilter{option: f.option}
		if filter.at, err = timeline.Parse(c.String(f.flag), time.Now()); err != nil {
			return exit.Failf(exit.Failed, "--%s takes a revision or a time: %w", f.flag, err)
		}
		if strings.HasPrefix(f.flag, "min-") {
			filter.revOffset = 1
		}
		r.filters = append(r.filters, filter)
	}

	for _, kind := range []string{"create", "mod"} {
		lo, hi := revisions["min-"+kind+"-rev"], revisions["max-"+kind+"-rev"]
		if hi > 0 && lo > hi {
			return exit.Failf(exit.BadFeature, "--min-%s-rev %d is greater than --max-%s-rev %d", kind, lo, kind, hi)
		}
	}
	return nil
}

// Resolve returns the request with the revisions of its times among the options. Errors: those of
// timeline.Revision.
func (r GetRequest) Resolve(ctx context.Context, s *session.Session, lookup client.Lookup) (GetRequest, error) {
	filters := r.filters
	if !r.At.IsZero() {
		filters = append([]timedFilter{{at: r.At, option: clientv3.WithRev}}, filters...)
	}
	resolved := GetRequest{Key: r.Key, Opts: append([]clientv3.OpOption(nil), r.Opts...)}
	for _, f := range filters {
		rev, err := s.RevisionAt(ctx, lookup, f.at)
		if err != nil {
			return r, err
		}
		resolved.Opts = append(resolved.Opts, f.option(rev+f.revOffset))
	}
	return resolved, nil
}

// op returns the request as part of a transaction.
func (r GetRequest) op() (clientv3.Op, error) {
	if !r.At.IsZero() || len(r.filters) > 0 {
		return clientv3.Op{}, errors.New("a get in a transaction takes revisions, not times; conclave get --at prints the revision of a time")
	}
	return clientv3.OpGet(r.Key, r.Opts...), nil
}
