package kv

import (
	"context"
	"testing"
)

// newDefaultHub returns a hub with the default limits.
func newDefaultHub(t testing.TB) *hubFixture {
	return newHubFixture(t, hubLimits{streamBytes, streamEvents, inboxBytes, hubBytes, defaultReplay})
}

// A consumer waits for Wake after Next had no update. It gets the progress that it requested,
// even if its watch found no events in history.
func TestStream_progressAfterEmptyHistory(t *testing.T) {
	f := newDefaultHub(t)
	f.put("other", "1", "other", "2")
	f.hub.Reset(f.s.View())
	f.hub.Route()

	s := f.hub.NewStream()
	defer s.Close()
	if _, err := s.Create(0, Watch{Key: []byte("k"), Start: 2}); err != nil {
		t.Fatal(err)
	}

	s.AskProgress()
	// Act as a consumer does: drain the stream only after a wake-up, until the progress notification arrives.
	for {
		select {
		case <-s.Wake():
		default:
			t.Fatal("the consumer was not woken for the progress notification")
		}
		for {
			u, ok, err := s.Next()
			if err != nil {
				t.Fatal(err)
			}
			if !ok {
				break
			}
			if u.Kind == Progress {
				return
			}
		}
	}
}

// A caller that waits for capacity is woken when progress requests are dropped.
func TestStream_capacityAfterDroppedProgress(t *testing.T) {
	for name, cancelWatch := range map[string]bool{"early watch": false, "no watch": true} {
		t.Run(name, func(t *testing.T) {
			f := newDefaultHub(t)
			s, w := f.startWatch(Watch{Key: []byte("k"), Start: 100})
			if cancelWatch {
				s.Cancel(w.id)
				f.drain(s)
			}
			select {
			case <-s.drained: // left over from earlier responses
			default:
			}

			for range maxReplies {
				s.AskProgress()
			}
			if !s.Full() {
				t.Fatal("the stream is not full")
			}

			canceled, cancel := context.WithCancel(t.Context())
			cancel()
			if s.AwaitCapacity(canceled) == nil {
				t.Fatal("AwaitCapacity did not wait")
			}

			f.drain(s)
			if s.AwaitCapacity(canceled) != nil {
				t.Fatal("the stream is still full")
			}
			select {
			case <-s.drained:
			default:
				t.Fatal("a caller that waits for capacity was not woken")
			}
		})
	}
}

// Progress is never older than the events before it.
func TestStream_progressNotBehindEvents(t *testing.T) {
	f := newDefaultHub(t)
	s := f.hub.NewStream()
	defer s.Close()
	for range 2 {
		if _, err := s.Create(0, Watch{Key: []byte("k")}); err != nil {
			t.Fatal(err)
		}
	}
	f.drain(s)
	f.putAndRoute("k", "1")
	s.AskProgress()

	deliveredRev := map[int64]int64{}
	progress := false
	for i := 0; ; i++ {
		u, ok, err := s.Next()
		if err != nil {
			t.Fatal(err)
		}
		if !ok {
			break
		}

		switch u.Kind {
		case Events:
			deliveredRev[u.ID] = u.Events[len(u.Events)-1].Rev()
		case Progress:
			progress = true
			for id, rev := range deliveredRev {
				if rev > u.Rev {
					t.Errorf("progress of %d after watch %d received revision %d", u.Rev, id, rev)
				}
			}
		}
		// Write again while the progress request is still pending.
		if i == 0 {
			f.putAndRoute("k", "2")
		}
	}

	if !progress {
		t.Error("no progress")
	}
}

// The same holds if Route is late: a watch has read events that are not routed yet.
func TestStream_progressNotBehindHistory(t *testing.T) {
	f := newDefaultHub(t)
	s, _ := f.startWatch(Watch{Key: []byte("k"), Start: 1})
	f.drain(s)
	f.putAndRoute("k", "1")
	f.drain(s)

	if _, err := s.Create(0, Watch{Key: []byte("k"), Start: 2}); err != nil {
		t.Fatal(err)
	}
	s.AskProgress()
	v := f.put("k", "2")
	f.hub.Publish(v, f.queue[len(f.queue)-1]) // Route comes later

	deliveredRev := int64(0)
	progress := false
	drain := func() {
		for {
			u, ok, err := s.Next()
			if err != nil {
				t.Fatal(err)
			}
			if !ok {
				return
			}
			switch u.Kind {
			case Events:
				deliveredRev = max(deliveredRev, u.Events[len(u.Events)-1].Rev())
			case Progress:
				progress = true
				if deliveredRev > u.Rev {
					t.Errorf("progress of %d after events up to %d", u.Rev, deliveredRev)
				}
			}
		}
	}

	drain()
	f.hub.Route()
	drain()
	if !progress {
		t.Error("no progress")
	}
}

// A notification of progress is not older than the revision in the watch's creation.
func TestStream_notifyNotBehindCreation(t *testing.T) {
	f := newDefaultHub(t)
	f.startWatch(Watch{Key: []byte("l")}) // without a watch there would be no publications
	v := f.put("k", "1", "k", "2")
	f.hub.Publish(v, f.queue[len(f.queue)-1]) // Route comes later

	s := f.hub.NewStream()
	defer s.Close()
	if _, err := s.Create(0, Watch{Key: []byte("k"), Notify: true}); err != nil {
		t.Fatal(err)
	}

	created, _, _ := s.Next()
	s.Notify()
	if u, ok, _ := s.Next(); !ok || u.Kind != Progress || u.Rev < created.Rev {
		t.Errorf("created at %d, then %+v", created.Rev, u)
	}
}

// Progress comes after the end of a watch that it does not cover. Between its check for responses
// and progress, Next releases mu.
func TestStream_progressAfterCanceled(t *testing.T) {
	f := newDefaultHub(t)
	s, _ := f.startWatch(Watch{Key: []byte("l")})
	pendingID, err := s.Create(0, Watch{Key: []byte("k")})
	if err != nil {
		t.Fatal(err)
	}
	f.drain(s)

	f.putAndRoute("k", "1") // revision 2
	s.AskProgress()
	s.Cancel(pendingID) // after Next has found no response
	if u, ok := s.progress(); ok {
		t.Errorf("%+v, but the client has neither revision 2 of watch %d nor its end", u, pendingID)
	}
}
