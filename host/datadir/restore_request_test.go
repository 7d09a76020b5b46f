package datadir

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-kv/conclave/backup/restore"
	"github.com/conclave-kv/conclave/internal/testkit"
)

var (
	testKey     = []byte("AGE-SECRET-KEY-1TEST")
	testRequest = RestoreRequest{Source: "/srv/backups"}
)

func memberDirectory(t *testing.T) *Dir {
	t.Helper()
	d := usedDir(t)
	testkit.Must(t, os.RemoveAll(filepath.Join(d.Path, restoreDir)))
	testkit.Must(t, d.Save(Identity{Name: "m1", MemberID: 1, Started: true}))
	return d
}

// crashesAt runs an operation, and reports whether it has crashed after a number of steps.
func crashesAt(t *testing.T, d *Dir, steps int, operation func() error) (crashed bool) {
	t.Helper()
	d.OnStep = func(step string) {
		if steps--; steps < 0 {
			panic(step)
		}
	}
	defer func() {
		d.OnStep = nil
		crashed = recover() != nil
	}()
	testkit.Must(t, operation())
	return false
}

// requestAtStart does what a start does, and returns the request that applies, and whether there is a member.
func requestAtStart(t *testing.T, d *Dir) (r *RestoreRequest, hasMember bool) {
	t.Helper()
	beforeLock, err := d.RestoreRequest()
	testkit.Must(t, errors.Join(err, d.ResumeReset(), d.DropVoidRequest()))

	r, err = d.RestoreRequest()
	testkit.Must(t, err)
	if (r == nil) != (beforeLock == nil) {
		t.Errorf("the request is %v, but was %v before the reset had finished", r, beforeLock)
	}

	_, hasMember, err = d.Load()
	testkit.Must(t, err)
	return r, hasMember
}

func hasKey(t *testing.T, d *Dir) (found bool) {
	t.Helper()
	testkit.Must(t, filepath.WalkDir(d.Path, func(path string, _ fs.DirEntry, err error) error {
		content, _ := os.ReadFile(path) // a directory has none
		found = found || bytes.Contains(content, testKey)
		return err
	}))
	return found
}

func TestRequestRestore_crashes(t *testing.T) {
	outcomes := map[bool]int{}
	for steps, crashed := 0, true; crashed; steps++ {
		d := memberDirectory(t)
		crashed = crashesAt(t, d, steps, func() error { return d.RequestRestore(testRequest, testKey) })

		r, hasMember := requestAtStart(t, d)
		outcomes[hasMember]++
		oldState := hasMember && d.HasLog() && r == nil && !hasKey(t, d)
		requested := !hasMember && !d.HasLog() && r.Waits() && r.KeyFile != ""
		if !oldState && !requested {
			t.Errorf("after %d steps: member %t, log %t, request %+v, key %t", steps, hasMember, d.HasLog(), r, hasKey(t, d))
		}
	}
	if outcomes[true] == 0 || outcomes[false] < 2 {
		t.Errorf("%d crashes have left the old state, and %d the requested one", outcomes[true], outcomes[false])
	}
}

func TestWithdrawRequest_crashes(t *testing.T) {
	for steps, crashed := 0, true; crashed; steps++ {
		d := memberDirectory(t)
		testkit.Must(t, d.RequestRestore(testRequest, testKey))
		crashed = crashesAt(t, d, steps, func() error { return d.WithdrawRequest(testRequest) })

		if r, _ := requestAtStart(t, d); r == nil || hasKey(t, d) || (!crashed && r.Waits()) {
			t.Errorf("after %d steps: request %+v, key %t", steps, r, hasKey(t, d))
		}
	}
}

func TestRestoreRequest_actsOnce(t *testing.T) {
	agreed := &Restoration{Agreed: &restore.Status{}}
	for name, tc := range map[string]struct {
		member             Identity
		withdrawn, applies bool
	}{
		"restored, and waiting for the others": {Identity{Restore: agreed}, false, true},
		"restored and started":                 {Identity{Restore: agreed, Started: true}, false, false},
		"restored by snapshot restore":         {Identity{Restore: &Restoration{}}, false, false},
		"withdrawn, and joining":               {Identity{Joining: true}, true, true},
		"withdrawn, and joined":                {Identity{Joining: true, Started: true}, true, false},
		"withdrawn, and the data moved back":   {Identity{Started: true}, true, false},
	} {
		d := memberDirectory(t)
		request := testRequest
		request.Withdrawn = tc.withdrawn
		testkit.Must(t, errors.Join(d.RequestRestore(request, testKey), d.Save(tc.member)))

		if r, _ := requestAtStart(t, d); (r != nil) != tc.applies || d.HasRequestFiles() != tc.applies {
			t.Errorf("%s: request %+v, files %t", name, r, d.HasRequestFiles())
		}
	}
}

// Ignoring a damaged request would let the host form an empty cluster.
func TestRestoreRequest_damaged(t *testing.T) {
	for _, content := range []string{"", "{", "{}"} {
		d := memberDirectory(t)
		testkit.Must(t, d.RequestRestore(testRequest, testKey))
		testkit.Must(t, os.WriteFile(d.requestPath(requestFile), []byte(content), 0o600))
		testkit.Must(t, d.DropVoidRequest())

		if r, err := d.RestoreRequest(); err == nil {
			t.Errorf("%q is read as %+v", content, r)
		}
	}
}
