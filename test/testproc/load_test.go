package testproc

import (
	"testing"
	"time"
)

// failureCounter is a test that only counts its errors.
type failureCounter struct {
	testing.TB
	errors int
}

func (f *failureCounter) Errorf(string, ...any) { f.errors++ }

// Many suites rely on Verify, so it must be able to fail.
func TestWrites_verify(t *testing.T) {
	c := NewCluster(t, 1)
	c.Launch("--cluster-secret-file=")
	c.AwaitReady()

	load := c.StartLoad(time.Millisecond)
	load.AwaitWrites(t, time.Minute, 3)
	load.Stop()

	writes := load.Acknowledged()
	client := c.Client()
	if revision := writes.Verify(t, "intact", client); revision < writes.Revision() {
		t.Errorf("read at revision %d, after a write at %d", revision, writes.Revision())
	}

	wantError := func(what string, writes Writes) {
		counter := &failureCounter{TB: t}
		if writes.Verify(counter, what, client); counter.errors == 0 {
			t.Errorf("%s: Verify has passed", what)
		}
	}
	wantError("a lost key", Writes{{Key: KeyPrefix + "lost", Revision: 2}})
	wantError("another revision", Writes{{Key: writes[0].Key, Revision: writes[0].Revision + 1}})

	if _, err := Put(client, time.Minute)(t.Context(), writes[0].Key); err != nil {
		t.Fatal(err)
	}
	wantError("a key that was written twice", nil)
}
