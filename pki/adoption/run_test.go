package adoption

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/conclave-kv/conclave/internal/base/wait"
	pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"
	"github.com/conclave-kv/conclave/internal/testkit/testhealth"
	"github.com/conclave-kv/conclave/pki/pkitest"
)

func withCluster(t *testing.T, test func(*testing.T, *fakeCluster)) {
	synctest.Test(t, func(t *testing.T) { test(t, newFakeCluster(t)) })
}

func (c *fakeCluster) mustAdopt() {
	c.t.Helper()
	status, err := c.adopt(c.prove(c.secret))
	if err != nil || !status.GetAdopted() || len(status.GetWarnings()) > 0 || len(c.created) != 3 {
		c.t.Fatalf("status %v, error %v, records %v", status, err, c.created)
	}
	for i, old := range c.created {
		if old.GetMember() != uint64(i+1) || old.GetHttpUrls()[0] != fmt.Sprint("http://m", i+1) {
			c.t.Errorf("record %d is %v", i, old)
		}
	}
}

func TestAdopt_refusalChangesNothing(t *testing.T) {
	otherSecret := pkitest.NewSecret(t)

	for name, tc := range map[string]struct {
		change func(*fakeCluster)
		want   string
	}{
		"down":           {func(c *fakeCluster) { c.hosts[2].down = true }, "m3 did not report"},
		"never started":  {func(c *fakeCluster) { c.hosts[2].down = true }, "once with only the old flags"},
		"no flag":        {func(c *fakeCluster) { c.hosts[2].phase = pb.MemberAdoption_NONE }, "m3 does not run with"},
		"leader no flag": {func(c *fakeCluster) { c.hosts[0].phase = pb.MemberAdoption_NONE }, "1 does not run with"},
		"other secret":   {func(c *fakeCluster) { c.hosts[2].secret = otherSecret }, "m3 has trust domain " + otherSecret.TrustDomain()},
		"wrong proof":    {func(c *fakeCluster) { c.hosts[0].secret = otherSecret }, "does not prove"},
		"only claimed":   {func(c *fakeCluster) { c.hosts[2].unproved = true }, "m1 and m3 have not proved"},
		"stale proof":    {func(c *fakeCluster) { c.hosts[2].start() }, "has restarted"},
	} {
		withCluster(t, func(t *testing.T, c *fakeCluster) {
			proof := c.prove(c.secret)
			tc.change(c)
			if _, err := c.adopt(proof); !IsRefusal(err) || !strings.Contains(err.Error(), tc.want) || c.closed() > 0 {
				t.Errorf("%s: %v, with %d closed members; want %q", name, err, c.closed(), tc.want)
			}
		})
	}
}

func TestAdopt_waitsForSlowReport(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *fakeCluster) {
		handlers := c.hosts[2].handlers
		report := handlers[kindAdoptionReport]
		handlers[kindAdoptionReport] = func(ctx context.Context, from uint64, payload []byte) ([]byte, error) {
			if !wait.For(ctx, 2*reportTimeout) {
				return nil, ctx.Err()
			}
			return report(ctx, from, payload)
		}
		c.mustAdopt()
	})
}

func TestCloseOldPeers_needsTheProof(t *testing.T) {
	c := newFakeCluster(t)
	stale := c.prove(c.secret)
	c.hosts[2].start()
	for _, proof := range [][]byte{nil, stale, c.prove(pkitest.NewSecret(t))} {
		if _, err := c.hosts[0].call(t.Context(), 3, kindCloseOldPeers, proof); !IsRefusal(err) || c.closed() > 0 {
			t.Errorf("%v, with %d closed members", err, c.closed())
		}
	}
}

func TestAdopt_crashAtEveryStep(t *testing.T) {
	for victim := range 3 {
		// Crash one step later each time, until an adoption finishes before it reaches that step.
		for crashStep, crashed := 1, true; crashed; crashStep++ {
			withCluster(t, func(t *testing.T, c *fakeCluster) {
				proof := c.prove(c.secret)
				steps := 0
				c.before = func(string) {
					steps++
					c.hosts[victim].down = steps >= crashStep
				}

				if _, err := c.adopt(proof); err == nil && c.created == nil {
					t.Errorf("member %d, step %d: success without CAs", victim+1, crashStep)
				}

				crashed = c.hosts[victim].down
				c.before = func(string) {}
				c.hosts[victim].start()
				c.mustAdopt()
			})
		}
	}
}

func TestAdopt_concurrentRunsCreateOnce(t *testing.T) {
	withCluster(t, func(t *testing.T, c *fakeCluster) {
		proof := c.prove(c.secret)
		var runs sync.WaitGroup
		for range 4 {
			runs.Go(func() {
				if _, err := c.adopt(proof); err != nil {
					t.Error(err)
				}
			})
		}
		runs.Wait()
	})
}

func TestAdopt_continuesOnTheNextLeader(t *testing.T) {
	withCluster(t, func(_ *testing.T, c *fakeCluster) {
		c.before = func(step string) {
			if step == "close" {
				c.state.Leader = 3
			}
		}
		c.mustAdopt()
	})
}

func TestAdopt_noticesAnAddedMember(t *testing.T) {
	withCluster(t, func(t *testing.T, c *fakeCluster) {
		c.before = func(step string) {
			if step == "sync" && c.closed() == 3 {
				c.state.Members = append(c.state.Members, Member{ID: 4})
				c.hosts = append(c.hosts, &fakeHost{c: c, down: true})
			}
		}
		if _, err := c.adopt(c.prove(c.secret)); !IsRefusal(err) || c.created != nil {
			t.Errorf("%v; created %v", err, c.created)
		}
	})
}

func TestAdopt_namesMembersThatHaveNotMoved(t *testing.T) {
	withCluster(t, func(t *testing.T, c *fakeCluster) {
		c.before = func(string) { c.hosts[2].down = c.created != nil }
		status, err := c.adopt(c.prove(c.secret))
		if err != nil || !strings.Contains(fmt.Sprint(status.GetWarnings()), " on m3:") {
			t.Errorf("%v; warnings %q", err, status.GetWarnings())
		}
	})
}

func TestBeginChange_byPhase(t *testing.T) {
	withCluster(t, func(t *testing.T, c *fakeCluster) {
		expectAllowed := func(when string, additions, otherChanges bool) {
			for adds, want := range map[bool]bool{true: additions, false: otherChanges} {
				end, ok := c.hosts[0].BeginChange(adds)
				if ok {
					end()
				}
				if ok != want {
					t.Errorf("%s: BeginChange(%t) is %t", when, adds, ok)
				}
			}
		}
		expectAllowed("pending", true, true)

		c.before = func(string) { c.hosts[2].down = c.closed() > 0 }
		result := make(chan error)
		go func() {
			_, err := c.adopt(c.prove(c.secret))
			result <- err
		}()
		synctest.Wait()
		expectAllowed("running", false, false)
		if <-result == nil {
			t.Fatal("success without member 3")
		}
		expectAllowed("interrupted", false, true)

		c.before = func(string) {}
		c.hosts[2].start()
		c.mustAdopt()
		expectAllowed("adopted", true, true)
	})
}

func TestNotices_nameTheNextStep(t *testing.T) {
	withCluster(t, func(t *testing.T, c *fakeCluster) {
		expectNotice := func(code, text string) {
			t.Helper()
			notices := c.hosts[0].Notices()
			if len(notices) != 1 || notices[0].GetCode() != code || !strings.Contains(notices[0].GetMessage(), text) {
				t.Errorf("notices %v, want %s: %s", notices, code, text)
			}
			if strings.Contains(fmt.Sprint(notices), "192.0.2.1") {
				t.Errorf("%v names a client", notices)
			}
		}

		c.hosts[2].unproved = true
		expectNotice(pb.NoticeAdoption, "2 of 3 members are ready; waiting for m3")
		c.hosts[2].unproved = false
		expectNotice(pb.NoticeAdoption, "cert ca adopt")
		testhealth.Provoked(t, "adoption", testhealth.Of(c.hosts[0].Notices()...)...)

		c.hosts[2].diskErr = errors.New("disk full")
		if _, err := c.adopt(c.prove(c.secret)); !strings.Contains(fmt.Sprint(err), "disk full") {
			t.Errorf("with a full disk: %v", err)
		}
		expectNotice(pb.NoticeAdoption, "has begun")

		c.hosts[2].diskErr = nil
		c.mustAdopt()
		expectNotice(pb.NoticePlaintext, "http://m1; revocation does not end")
		testhealth.Provoked(t, "plaintext-clients", testhealth.Of(c.hosts[0].Notices()...)...)

		c.hosts[0].oldTLS = &pb.OldAccess{Anonymous: true, ClientCas: []string{"old"}}
		testhealth.Provoked(t, "anonymous-clients", testhealth.Of(c.hosts[0].Notices()...)...)
		testhealth.Provoked(t, "old-clients", testhealth.Of(c.hosts[0].Notices()...)...)
	})
}
