//go:build linux

package lifecycle_test

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-kv/conclave/internal/testkit"
	"github.com/conclave-kv/conclave/internal/testkit/released"
	"github.com/conclave-kv/conclave/test/testissuer"
	"github.com/conclave-kv/conclave/test/testproc"
)

var (
	sequences   = flag.Int("sequences", 0, "number of random sequences to run instead of the fixed seeds")
	first       = flag.Uint64("first", 1, "seed of the first of -sequences")
	steps       = flag.Int("steps", 16, "random steps in a sequence, including the one that forms the cluster")
	concurrency = flag.Int("at-once", 10, "sequences that run at the same time")
	minRuns     = flag.Int("min-runs", 0, "fail if an action ran less often; it can only raise the minimum")
	favor       = flag.String("favor", "", "actions to choose more often, separated by commas")
	replayText  = flag.String("replay", "", "run these steps instead of random ones")
	shrinkTime  = flag.Duration("shrink", 2*time.Minute, "time limit for shrinking a failed sequence")
	timeout     = flag.Duration("step-timeout", time.Minute, "time limit for anything that must happen")
	keep        = flag.Bool("keep", false, "keep the files of failed sequences")
)

var fixedSeeds = []uint64{2}

// fixedSteps limits the steps of a fixed seed, which is the longest sequence of the default run.
const fixedSteps = 12

// regressions are sequences that once failed, or that cover a feature. Unlike seeds, they stay the same
// when an action is added.
var regressions = map[string]string{
	"autopilot":                "form-with-autopilot; rotate-secret; replace-host m1; evict m2; grow m1",
	"logins":                   "form 1; enable-logins alice; back-up; narrow-rule alice; restore-keep-cas 1; remove-rule alice",
	"open":                     "form open; issue alice; back-up; enable-auth; delete-user alice; restore-keep-cas 1",
	"movedBackups":             "form 1; enable-backups; issue alice; move-backups; revoke alice; drill undeclared; drill undeclared; restore-from",
	"rolledBack":               "form 1; enable-backups; issue alice; copy-disks; revoke alice; roll-back-disks; follow-conflict; copy-disks; roll-back-disks; drill declared; restore-from",
	"snapshotFiles":            "form 1; back-up; issue alice; back-up; restore-from-directory keep; restore-from-file new",
	"evictOneOfTwo":            "form 1; add m2; issue-offline alice@m2; evict m2; retire-ca; new-recovery-key",
	"damageAndBlankHosts":      "form 3; damage keys@m1; damage vote@m2; rotate-secret; wipe-all-but m3; start-outsiders",
	"lateFounder":              "form-with-late-founder; wipe-host m3; start-outsider m3; readmit m3",
	"lateFounderAfterRestore":  "form 3; back-up; restore-with-late-founder; wipe m3; start-outsider m3",
	"recoverAdvice":            "form 1; enable-backups; add m2; wipe m1; recover; follow-recover-advice m1; restore-from",
	"lateCertificateAndClones": "form 3; stop m3; issue-offline alice@m3; revoke-user alice; start m3; clone-two m1; stop m1; start-clones; accept-copy m1",
}

// plainRegressions are those that run without TEST_LONG. The fixed seeds do not.
var plainRegressions = []string{"evictOneOfTwo", "lateCertificateAndClones", "recoverAdvice"}

// longRegressions run before the random sequences of a run that begins with the first seed.
// Together they contain every action.
var longRegressions = map[string]string{
	"adoptedAutoTLS":         "form-by-adoption auto-tls; issue alice; back-up; revoke alice; restore-with-revocations; rotate-ca; retire-ca",
	"adoptedPlaintext":       "form-by-adoption plaintext; wipe m2; readmit m2; enable-autopilot; replace-host m1; evict m2; wipe-all-but m3; recover",
	"backupsAfterFile":       "form 1; enable-backups; issue alice; back-up; revoke alice; restore-keep-cas 1; drill undeclared; restore-from; restore 1; restore-from",
	"backupsAfterLoss":       "form 3; enable-backups; issue alice; stop m3; revoke alice; wipe-all-but m3; recover; follow-conflict",
	"backupsKeptAfterLoss":   "form 3; enable-backups; stop m3; wipe-all-but m3; recover; restore-from",
	"backupsRecovered":       "form 1; add m2; enable-backups; copy-disks; roll-back-disks; wipe m1; recover; restore-from",
	"backupsRolledBack":      "form 3; enable-backups; issue alice; copy-disks; move-backups; revoke alice; roll-back-disks; copy-disks; roll-back-disks; follow-conflict",
	"clonesWithAutopilot":    "form-with-autopilot; clone-two m1; stop m1; start-clones; start m1; start-clones; separate-clone m1",
	"copies":                 "form 3; copy-directory m2; crash m2; start m2; roll-back m2; damage keys@m3; clone m1; accept-copy m1",
	"credentials":            "form open; issue-offline alice@m1; enable-auth; renew alice; revoke-user alice; rotate-secret; revert",
	"divergedThenRecovered":  "form 3; roll-back-all-but-paused m3; wipe-all-but m2; recover; revoke-user root; follow-start-advice m3",
	"emptiedWithoutSecret":   "form 3; wipe-all-but m1; recover; forget-secret; follow-recover-advice m2",
	"forgottenFlag":          "form-with-autopilot; replace-host m3; renumber-all; recover-outsider m3; wipe-all-but m1; recover-without-flag pass; grow m2",
	"formerData":             "form 3; return-former-directory m2; back-up; restore-then-former-database",
	"formerUser":             "form 3; delete-user-unseen alice; enable-logins bob; delete-user-unseen bob",
	"lateFounders":           "form-with-late-founder; back-up; restore-with-late-founder; wipe-host m3; start-outsider m3; readmit m3",
	"loginsAndBackups":       "form 1; enable-backups; enable-logins alice; add-rule bob; copy-disks; remove-rule bob; roll-back-disks; follow-conflict; narrow-rule alice; drill declared; restore-from",
	"loginsAndEviction":      "form 3; enable-logins alice; rotate-ca; add-rule bob; evict m1; narrow-rule bob; evict m2; retire-ca; widen-rule bob; delete-user alice; add-rule alice",
	"loginsAndRestores":      "form open; back-up; enable-logins alice; restore-with-revocations; back-up; rotate-ca; remove-rule alice; restore-with-revocations; add-rule alice; back-up; restore 1",
	"lostFiles":              "form 3; lose-file record@m1; lose-file host-key@m2; lose-file claims@m3; lose-file database@m1; lose-file identity@m2",
	"lostFilesWithAutopilot": "form-with-autopilot; lose-file formation@m1; forget-secret; lose-file host-key@m2; lose-file identity@m3",
	"majorityLostPaused":     "form 3; roll-back-all-but-paused m1",
	"majorityLostStopped":    "form 3; roll-back-all-but-stopped m2",
	"missedEviction":         "form-with-autopilot; grow m4; stop m3; evict m2; renumber m1; renumber m4; start m3",
	"movedDirectory":         "form 3; forget-moved-directory m1; wipe m2; readmit m2; forget-moved-directory m2",
	"omittedVoter":           "form-with-autopilot; omit m3; shrink m3",
	"otherCluster":           "form-with-autopilot; list-other-cluster; return-wiped m1; wipe-all-but m3; stop m3; start-outsiders; watch-outsiders; unlist-other-cluster; recover-without-flag skip",
	"printedAdvice":          "form 3; wipe m2; follow-start-advice m2; remove m3; wipe m1; lose-record m1; recover; follow-recover-advice m1",
	"renumbered":             "form 3; renumber m1; renumber-all; enable-autopilot; renumber m2; renumber-all",
	"restoreWithOtherSecret": "form 1; back-up; restore-from-directory new; restore-on-same-hosts",
	"restoreWithKeys":        "form 1; new-recovery-key; back-up; restore-on-same-hosts; restore-with-recovery-key",
	"restoreWithStandby":     "form-with-autopilot; enable-backups; restore-from-with-standby m4",
	"restoredElsewhere":      "form-with-autopilot; back-up; wipe-host m1; restore 1; grow m2",
	"reusedHosts":            "form 3; reset-and-rejoin m1; delete-member-directory m2; fail-restore m3; reuse-host m1; second-cluster m2; reset m3; reset m2; recover",
	"reusedWithAutopilot":    "form-with-autopilot; reset-and-rejoin m1; delete-member-directory m2; fail-restore m3; reuse-host m1; second-cluster m2",
	"reusedWithoutSecret":    "form 3; forget-secret; roll-back-all-but-paused m1; readmit m1; reset-and-rejoin m1; reuse-host m3",
	"rotationDuringUpgrade":  "form previous; upgrade m3; rotate-ca",
	"snapshotsAndBackups":    "form 1; issue alice; back-up; enable-backups; revoke alice; restore-from-directory keep; back-up; restore-from-file keep; restore-from",
	"restoreOverOldData":     "form 3; issue alice; back-up; revoke alice; rotate-secret; restore-over-old-data; issue bob; back-up; delete-user bob; evict m3; rotate-secret; restore-over-old-data",
	"snapshotsOfTwoClusters": "form 1; back-up; restore-from-file keep; back-up; restore 3; back-up; restore-from-directory keep",
	"snapshotsWithAutopilot": "form-with-autopilot; back-up; restore-from-directory keep; evict m2; restore-from-file new",
	"survivorReboots":        "form-with-autopilot; grow m4; stop m3; wipe m1; wipe m2; wipe-host m4; start-outsiders; watch-outsiders; start m3; recover",
	"unfinishedUpgrade":      "form previous; upgrade m1; upgrade m2; upgrade m3; back-up; wipe-all-but m1; recover; restore-keep-cas 1",
	"upgrade":                "form previous; upgrade m1; downgrade m1; upgrade m2; upgrade m3; upgrade m1; finish-upgrade",
	"volumes":                "form 3; move-directory m1; foreign-database m2; foreign-log m3; roll-back-volume m1; renumber-all; reset m2",
	"volumesWithAutopilot":   "form-with-autopilot; move-directory m1; foreign-database m2; foreign-log m3; roll-back-volume m1",
	"wipedFounder":           "form 1; add m2; stop m2; wipe m1; start-outsider m1; watch-outsiders; start m2; recover",

	// These actions need two or three others first, so random sequences seldom combine them with anything else.
	"rareKeyAfterRotation":      "form 3; new-recovery-key; issue alice; rotate-ca; back-up; restore-with-recovery-key; renew alice; rotate-secret; back-up; restore-with-recovery-key",
	"rareKeyAfterEviction":      "form 3; new-recovery-key; evict m3; back-up; restore-with-recovery-key; issue bob; back-up; restore-on-same-hosts; restore-with-recovery-key",
	"rareKeyAfterAdoption":      "form-by-adoption plaintext; new-recovery-key; enable-auth; issue alice; back-up; revoke alice; restore-with-revocations; back-up; restore-with-recovery-key",
	"rareKeyAfterRecovery":      "form 3; new-recovery-key; back-up; wipe-all-but m1; recover; restore-with-recovery-key; back-up; restore-then-former-database; restore-with-recovery-key",
	"rareKeyWithLogins":         "form 1; enable-logins alice; new-recovery-key; back-up; narrow-rule alice; restore-with-revocations; back-up; restore-on-same-hosts; restore-with-recovery-key",
	"rareKeyWithAutopilot":      "form-with-autopilot; new-recovery-key; back-up; replace-host m1; restore-with-recovery-key; back-up; restore-with-revocations; restore-with-recovery-key",
	"rareKeyWithoutSecret":      "form 3; new-recovery-key; forget-secret; back-up; restore-on-same-hosts; restore-with-recovery-key; issue alice; back-up; restore-with-recovery-key",
	"rareConflictTwice":         "form 1; enable-backups; copy-disks; issue alice; roll-back-disks; follow-conflict; copy-disks; revoke alice; roll-back-disks; follow-conflict",
	"rareConflictAndRotation":   "form 3; enable-backups; issue alice; copy-disks; rotate-ca; roll-back-disks; follow-conflict; copy-disks; renew alice; roll-back-disks; follow-conflict",
	"rareConflictAndUsers":      "form 1; enable-backups; issue bob; copy-disks; delete-user bob; roll-back-disks; follow-conflict; copy-disks; revoke-user root; roll-back-disks; follow-conflict",
	"rareConflictWithAutopilot": "form-with-autopilot; enable-backups; copy-disks; roll-back-disks; follow-conflict; drill declared; copy-disks; roll-back-disks; follow-conflict",
	"rareConflictAfterAdoption": "form-by-adoption auto-tls; enable-backups; stop m2; wipe-all-but m2; recover; follow-conflict",
	"rareClonesWithUsers":       "form open; enable-auth; clone m1; start-clones; accept-copy m1; clone m2; separate-clone m2; clone m3; accept-copy m3",
	"rareClonesWithBackups":     "form 3; enable-backups; clone m2; start-clones; accept-copy m2; clone m1; start-clones; separate-clone m1",
	"rareClonesAfterRestore":    "form 3; back-up; restore-keep-cas 3; clone m3; accept-copy m3; clone m1; start-clones; separate-clone m1; copy-directory m2; roll-back m2",
	"rareClonesAfterAdoption":   "form-by-adoption plaintext; clone m1; accept-copy m1; renumber m2; clone m2; start-clones; accept-copy m2",
}

func includesLongRegressions() bool { return *sequences > 0 && *first == 1 }

func newSetup(t *testing.T) setup {
	t.Helper()
	s := setup{binary: testproc.Binary(t), timeout: *timeout, issuer: testissuer.New(t)}
	if *sequences > 0 || *replayText != "" || testkit.Long() || testing.Short() { // plainRegressions do not need it
		s.previousBinary = released.Latest.Binary(t)
	}
	return s
}

func TestLifecycle(t *testing.T) {
	s := newSetup(t)
	seeds := fixedSeeds
	length := min(*steps, fixedSteps)
	if *replayText != "" {
		testReplay(t, s, *replayText)
		return
	}

	if *sequences > 0 {
		seeds = nil
		length = *steps
		for i := range uint64(*sequences) {
			seeds = append(seeds, *first+i)
		}
	}

	var (
		running sync.WaitGroup
		slots   = make(chan struct{}, *concurrency)
		ran     coverage
	)

	if *sequences == 0 && !testing.Short() {
		for name, text := range regressions {
			if testkit.Long() || slices.Contains(plainRegressions, name) {
				running.Go(func() { t.Run(name, func(t *testing.T) { ran.add(testReplay(t, s, text)) }) })
			}
		}
		if !testkit.Long() {
			seeds = nil
		}
	}

	if includesLongRegressions() {
		for name, text := range longRegressions {
			slots <- struct{}{}
			running.Go(func() {
				defer func() { <-slots }()
				t.Run(name, func(t *testing.T) { ran.add(testReplay(t, s, text)) })
			})
		}
	}

	for _, seed := range seeds {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
				r := runSequence(s, random(seed, length, strings.Split(*favor, ",")))
				ran.add(r)
				report(t, s, r)
			})
		})
	}

	running.Wait()
	ran.check(t, max(*minRuns, requiredRuns()))
}

func testReplay(t *testing.T, s setup, text string) result {
	wanted, err := parseSequence(text)
	if err != nil {
		t.Fatal(err)
	}
	r := runSequence(s, replay(wanted))
	report(t, s, r)
	if r.violation == nil && len(r.steps) < len(wanted) {
		t.Error("some steps were skipped because their preconditions did not hold")
	}
	return r
}

func report(t *testing.T, s setup, r result) {
	t.Log(r.steps)
	if r.violation == nil {
		return
	}
	t.Errorf("step %d violated: %s\n%s", len(r.steps), r.violation.invariant, r.violation.detail)
	t.Log(shrink(r, time.Now().Add(*shrinkTime), func(steps sequence) result { return runSequence(s, replay(steps)) }))
}

func TestShrink_keepsOnlyTheCause(t *testing.T) {
	long, err := parseSequence("form 3; stop m1; back-up; start m1; issue bob; rotate-ca; revoke bob; wipe m2; readmit m2; enable-auth; restore 1")
	if err != nil {
		t.Fatal(err)
	}

	run := func(s sequence) result {
		has := func(name string) bool { return slices.ContainsFunc(s, func(st step) bool { return st.name == name }) }
		switch {
		case !has("back-up"): // another violation is not the same fault
			return result{steps: s, violation: &violation{invariant: available}}
		case has("revoke"):
			return result{steps: s, violation: &violation{invariant: revocation}}
		}
		return result{steps: s}
	}

	got := shrink(run(long), time.Now().Add(time.Minute), run).steps.String()
	if want := "form 3; back-up; revoke bob; restore 1"; got != want {
		t.Errorf("shrunk to %q, want %q", got, want)
	}
}
