package mirror

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conclave-kv/conclave/client"
	"github.com/conclave-kv/conclave/internal/base/problem"
)

// fatalError is an error after which resuming with --rev would be wrong.
type fatalError struct{ error }

func (e fatalError) Unwrap() error { return e.error }

// divergedError returns the error for a source whose history no longer matches the mirror.
func (m *mirror) divergedError(format string, args ...any) error {
	remedy := "run the command again without --rev"
	if m.stateFile != "" {
		remedy = "delete " + m.stateFile + " and " + remedy
	}
	return fatalError{problem.New("source-diverged", "the source was restored, replaced or rolled back: %s", fmt.Sprintf(format, args...)).With(
		problem.Do("the destination may have the only copy of writes that the source has lost: save a snapshot of it first"),
		problem.Then("to overwrite it with the source's current keys, %s", remedy))}
}

func (m *mirror) destinationRewound(revision int64) error {
	return fatalError{fmt.Errorf("the destination was restored or replaced: it is at revision %d, and was at %d; run the command again without --rev to copy all keys", revision, m.destRev)}
}

// verify checks both clusters before anything is written, after each connection to the source.
func (m *mirror) verify(ctx context.Context) error {
	callCtx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	current, newest, err := client.Identify(callCtx, m.source, max(m.prefix, "\x00"))
	if err != nil {
		return err
	}
	if err := m.verifyDestination(callCtx, newest); err != nil {
		return err
	}

	recorded := m.id
	mirrored := max(m.copyRev, m.next-1)
	if m.previous != nil {
		recorded = m.previous.Source
		mirrored = max(mirrored, m.previous.Revision)
	}
	switch {
	case recorded.ClusterID != 0 && recorded.ReplacedBy(current):
		return m.divergedError("it is %v, and the keys were copied from %v", current, recorded)
	case newest < mirrored:
		return m.divergedError("it is at revision %d, and the mirror is at revision %d", newest, mirrored)
	}

	if err := m.verifyKeys(ctx); err != nil {
		return err
	}
	m.id = current
	return nil
}

// verifyDestination refuses a destination that overlaps the source, or that has lost writes.
func (m *mirror) verifyDestination(ctx context.Context, sourceRevision int64) error {
	if strings.HasPrefix(m.destPrefix, m.prefix) || strings.HasPrefix(m.prefix, m.destPrefix) {
		same, err := client.SameCluster(ctx, m.source, m.dest, max(m.prefix, "\x00"))
		if err != nil {
			return fmt.Errorf("cannot verify that source and destination are different clusters: %w", err)
		}
		if same {
			return fatalError{client.ConfigErrorf("source and destination are the same cluster, and the prefixes %q and %q overlap: "+
				"the mirror would copy its own output, or overwrite and delete its source; specify another cluster, or a --dest-prefix outside of --prefix", m.prefix, m.destPrefix)}
		}
	}

	resp, err := m.dest.Get(ctx, max(m.destPrefix, "\x00"), clientv3.WithRange(clientv3.GetPrefixRangeEnd(m.destPrefix)), clientv3.WithCountOnly())
	switch {
	case errors.Is(err, rpctypes.ErrPermissionDenied) && !m.prune: // its user may have permissions on single keys only
	case err != nil:
		return fmt.Errorf("destination: %w", err)
	case resp.Header.Revision < m.destRev:
		return m.destinationRewound(resp.Header.Revision)
	case m.prune && sourceRevision == 1 && resp.Count > 0:
		return fatalError{fmt.Errorf("the source has never been written to, so --prune would delete all %d keys at the destination: "+
			"check --endpoints, and whether the source has lost its data", resp.Count)}
	}
	return nil
}

// verifyKeys compares the source's keys with what was mirrored. etcd has no incarnation ID, and a
// cluster whose disks were rolled back keeps its own.
func (m *mirror) verifyKeys(ctx context.Context) error {
	if m.previous != nil {
		if err := m.verifyDigest(ctx, m.previous.Revision, m.previous.Digest); errors.Is(err, rpctypes.ErrCompacted) {
			if m.previous.Source.Incarnation == "" {
				fmt.Fprintf(m.stderr, "Warning: cannot verify that the source was not restored: it has no incarnation ID, and has compacted revision %d\n", m.previous.Revision)
			}
		} else if err != nil {
			return err
		}
	}

	if m.resuming {
		return m.verifyResume(ctx)
	}
	if m.copied {
		if err := m.verifyDigest(ctx, m.next-1, m.digest); !errors.Is(err, rpctypes.ErrCompacted) {
			return err
		}
	}
	if m.pass == 0 {
		return nil
	}

	// No complete revision is left to compare. But a key that has not changed since it was
	// mirrored must still be the same.
	return m.eachPage(ctx, 0, func(page []*mvccpb.KeyValue) error {
		for _, kv := range page {
			inPartialCopy := !m.copied && kv.ModRevision <= m.copyRev && string(kv.Key) < m.cursor
			mirrored := kv.ModRevision < m.next || inPartialCopy
			if mirrored && m.known[string(kv.Key)].hash != hashOfKey(kv) {
				return m.divergedError("its key %q of revision %d is not the one that was mirrored", kv.Key, kv.ModRevision)
			}
		}
		return nil
	})
}

func (m *mirror) verifyDigest(ctx context.Context, revision int64, want uint64) error {
	digest := uint64(0)
	err := m.eachPage(ctx, revision, func(page []*mvccpb.KeyValue) error {
		for _, kv := range page {
			digest += hashOfKey(kv)
		}
		return nil
	})
	if err == nil && digest != want {
		return m.divergedError("its keys at revision %d are not those that were mirrored", revision)
	}
	return err
}

// verifyResume checks what --rev claims: that the destination has the changes before it. The
// first run may have had a --rev too, so keys may be missing, but only those that are older than
// all keys that were mirrored.
func (m *mirror) verifyResume(ctx context.Context) error {
	oldestFound := int64(math.MaxInt64)
	newestMissing := int64(0)
	missing := 0
	err := m.eachPage(ctx, 0, func(page []*mvccpb.KeyValue) error {
		values, err := m.destValues(ctx, page)
		if err != nil {
			return fmt.Errorf("destination: %w", err)
		}

		for _, kv := range page {
			switch value, found := values[m.destKey(kv.Key)]; {
			case kv.ModRevision >= m.next: // it will be written
			case !found:
				newestMissing = max(newestMissing, kv.ModRevision)
				missing++
			case !bytes.Equal(value, kv.Value):
				return m.divergedError("its key %q is older than --rev %d and has a different value at the destination, unless it was changed there", kv.Key, m.next)
			default:
				oldestFound = min(oldestFound, kv.ModRevision)
			}
		}
		return nil
	})

	switch {
	case err != nil:
		return err
	case newestMissing >= oldestFound:
		return m.divergedError("its revision %d is older than --rev %d and was never mirrored, unless keys were deleted at the destination", newestMissing, m.next)
	case missing > 0:
		fmt.Fprintf(m.stderr, "Warning: %d source keys are older than --rev %d and missing at the destination; omit --rev to copy them\n", missing, m.next)
	}
	return nil
}

// destValues returns the destination's values in the key range of a page of the source.
func (m *mirror) destValues(ctx context.Context, page []*mvccpb.KeyValue) (map[string][]byte, error) {
	pageKeys := make(map[string][]byte, len(page))
	for _, kv := range page {
		pageKeys[m.destKey(kv.Key)] = nil
	}

	found := make(map[string][]byte, len(page))
	from := max(m.destKey(page[0].Key), "\x00")
	end := m.destKey(page[len(page)-1].Key) + "\x00"
	err := eachPage(ctx, m.dest, from, end, 0, func(kvs []*mvccpb.KeyValue) error {
		for _, kv := range kvs {
			if _, wanted := pageKeys[string(kv.Key)]; wanted {
				found[string(kv.Key)] = kv.Value
			}
		}
		return nil
	})
	return found, err
}

// eachPage reads the source's keys at a revision; 0 is the current one.
func (m *mirror) eachPage(ctx context.Context, revision int64, visit func([]*mvccpb.KeyValue) error) error {
	return eachPage(ctx, m.source, max(m.prefix, "\x00"), clientv3.GetPrefixRangeEnd(m.prefix), revision, visit)
}

// eachPage calls visit with the keys of a range, in pages that are not empty.
func eachPage(ctx context.Context, cl *clientv3.Client, from, end string, revision int64, visit func([]*mvccpb.KeyValue) error) error {
	for {
		page, err := cl.Get(ctx, from, clientv3.WithRange(end), clientv3.WithLimit(pageSize), clientv3.WithRev(revision))
		if err != nil || len(page.Kvs) == 0 {
			return err
		}
		if err := visit(page.Kvs); err != nil || !page.More {
			return err
		}
		from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	}
}
