package member

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/base/feature"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/mesh"
	"github.com/conclave-kv/conclave/raftstore/fsm"
)

func TestRaise_withoutTheLastFounder(t *testing.T) {
	all := newFixtures(t, 3)
	startAll(t, all[:2], func(*Config) {})

	view := all[0].View()
	if view.Level != fsm.NewestLevel || view.Incarnation == "" {
		t.Errorf("two founders are at level %d, with the incarnation ID %q", view.Level, view.Incarnation)
	}
	testkit.Until(t, "only the last founder is awaited", func() bool { return slices.Equal(all[0].View().Members.Awaited(), []uint64{3}) })

	all[2].start(t)
	testkit.Until(t, "it has published its name", func() bool { return len(all[0].View().Members.Awaited()) == 0 })
	if got := all[0].View().Incarnation; got != view.Incarnation {
		t.Errorf("the incarnation ID has changed from %s to %s", view.Incarnation, got)
	}
}

func TestRaiseTarget(t *testing.T) {
	const previous, newest = feature.OldestServed, feature.OldestServed + 1
	for _, c := range []struct {
		name           string
		clusterVersion string
		published      *conclavepb.Attributes
		hello, want    uint32
	}{
		{name: "a new cluster with an absent founder", want: newest},
		{name: "a new cluster of this version", published: &conclavepb.Attributes{Name: "m2", Level: newest}, hello: newest, want: newest},
		{name: "a level that a restore has written", published: &conclavepb.Attributes{Level: previous}, want: newest},
		{name: "the previous release in the log", published: &conclavepb.Attributes{Name: "m2", Level: previous}, want: previous},
		{name: "the previous release in a hello", hello: previous, want: previous},
		{name: "a cluster that has served", clusterVersion: "3.6.0", hello: newest, want: previous},
	} {
		f := newFixtures(t, 2)[0]
		f.machine.Configure(1, 1, f.conf)
		if c.published != nil {
			c.published.Member = 2
			entry, err := fsm.AppendRequest(fsm.AppendHeader(nil, 1, 0), fsm.KindAttributes, fsm.ByMember, c.published)
			if err != nil {
				t.Fatal(err)
			}
			f.machine.Command(2, 1, 0, entry)
		}
		f.machine.Publish()

		view := &fsm.View{Members: f.View().Members, ClusterVersion: c.clusterVersion}
		if got := raiseTarget(view, []mesh.PeerStatus{{ID: 2, Level: c.hello}}, newest); got != c.want {
			t.Errorf("%s: level %d, want %d", c.name, got, c.want)
		}
	}
}

// What a follower publishes must not get into the log between the leader's read and its entry.
func TestRaise_holdsForwardedBatches(t *testing.T) {
	f := newFixtures(t, 2)[0]
	f.start(t)

	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := f.handleForward(ctx, 2, nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a batch was answered before the level was raised: %v", err)
	}
}

// The member has published its name just before the entry that vouches for it.
func TestVouchFor_keepsWhatWasPublished(t *testing.T) {
	all := startClusterWith(t, 2, func(c *Config) { c.ClientURLs = []string{"http://" + c.Name} })
	testkit.Until(t, "both have published their names", func() bool { return len(all[0].View().Members.Awaited()) == 0 })
	testkit.Until(t, "the publisher has ended", func() bool { return all[1].View().ClusterVersion != "" })

	if err := all[0].vouchFor(2); err != nil {
		t.Fatal(err)
	}
	if got, _ := all[0].View().Members.Get(2); got.Name != "m2" || !slices.Equal(got.ClientURLs, []string{"http://m2"}) {
		t.Errorf("the member is listed as %+v", got)
	}
}
