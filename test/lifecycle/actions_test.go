//go:build linux

package lifecycle_test

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"syscall"
)

// action is something that an operator does, or that happens to a host.
type action struct {
	name    string
	weight  int      // how often it is chosen, relative to the other possible actions
	targets []string // nil if it takes none
	when    func(m *model, target string) bool
	do      func(w *world, target string) // runs the commands and updates the model
	mixed   bool                          // possible while members run the previous release
	beside  bool                          // possible while discovery lists another cluster
	repairs bool                          // helps to regain the quorum
	enables bool                          // turns on autopilot, which only some seeds may do
	ships   bool                          // turns on continuous backup, which only some seeds may do
	logsIn  bool                          // adds the first login rule, which only some seeds may do
}

var (
	hostNames = []string{"m1", "m2", "m3", "m4"}
	users     = []string{"alice", "bob", "root"}
)

var actions = []action{
	{name: "form", weight: 4, targets: []string{"1", "3", "3", "3", "3", "3", "previous", "previous-level"}, do: (*world).form,
		when: func(m *model, _ string) bool { return m.size() == 0 }},
	{name: "form-by-adoption", weight: 1, targets: []string{"plaintext", "auto-tls"}, do: (*world).formByAdoption,
		when: func(m *model, _ string) bool { return m.size() == 0 }},

	// Processes and disks.
	{name: "stop", weight: 4, beside: true, mixed: true, targets: hostNames, do: onHost(func(w *world, h *host) { w.halt(syscall.SIGTERM, h) }),
		when: ifHost(func(_ *model, h *host) bool { return h.started })},
	{name: "crash", weight: 4, beside: true, mixed: true, targets: hostNames, do: onHost(func(w *world, h *host) { w.halt(syscall.SIGKILL, h) }),
		when: ifHost(func(_ *model, h *host) bool { return h.up() })},
	{name: "start", weight: 12, beside: true, mixed: true, repairs: true, targets: hostNames, do: onHost(func(w *world, h *host) { w.start(h) }),
		when: ifHost(func(_ *model, h *host) bool { return h.down() })},
	{name: "start-outsider", weight: 5, beside: true, targets: hostNames, do: onHost(func(w *world, h *host) { w.startOutsiders(h) }),
		when: ifHost((*model).mayStartOutsider)},
	{name: "start-outsiders", weight: 10, beside: true, do: func(w *world, _ string) { w.startOutsiders(w.all(w.mayStartOutsider)...) },
		when: func(m *model, _ string) bool { return m.count(m.mayStartOutsider) > 1 }},
	{name: "watch-outsiders", weight: 20, beside: true, do: func(w *world, _ string) { w.watchOutsiders(longerThanSilence, w.all((*host).waiting)...) },
		when: func(m *model, _ string) bool { return !m.quorum() && m.count((*host).waiting) > 0 }},
	{name: "wipe", weight: 3, targets: hostNames, do: onHost((*world).wipe), when: ifHost((*model).mayWipe)},
	{name: "wipe-host", weight: 3, targets: hostNames, do: onHost((*world).wipeHost), when: ifHost((*model).mayWipe)},
	{name: "lose-file", weight: 8, targets: onHosts(maps.Keys(losable)), do: (*world).loseFile, when: (*model).mayLoseFile},
	{name: "lose-record", weight: 3, targets: hostNames, do: onHost((*world).loseRecord),
		when: ifHost(func(_ *model, h *host) bool { return h.record != nil && !h.started })},
	{name: "wipe-all-but", weight: 2, beside: true, targets: hostNames, do: onHost((*world).wipeAllBut),
		when: ifHost(func(m *model, h *host) bool { return h.hasData() && m.count((*host).hasData) > 1 })},
	{name: "copy-directory", weight: 4, targets: hostNames, do: onHost(func(w *world, h *host) { w.copyDirectories(h) }),
		when: ifHost(func(m *model, h *host) bool { return h.hasData() && !h.hasCopy && m.size() > 2 })},
	{name: "forget-moved-directory", weight: 3, targets: hostNames, do: onHost((*world).forgetMovedDirectory),
		when: ifHost(func(m *model, h *host) bool { return h.up() && h.record != nil && m.allUp() })},
	{name: "return-former-directory", weight: 4, targets: hostNames, do: onHost((*world).returnFormerDirectory), when: ifHost((*model).mayDamage)},
	{name: "roll-back", weight: 150, targets: hostNames, do: onHost((*world).rollBack),
		when: ifHost(func(m *model, h *host) bool { return h.hasCopy && m.othersUp(h) })},
	{name: "roll-back-all-but-paused", weight: 4, targets: hostNames, when: ifHost(allOfThreeUp),
		do: onHost(func(w *world, h *host) { w.rollBackAllBut(h, true) })},
	{name: "roll-back-all-but-stopped", weight: 3, targets: hostNames, when: ifHost(allOfThreeUp),
		do: onHost(func(w *world, h *host) { w.rollBackAllBut(h, false) })},
	{name: "damage", weight: 7, targets: onHosts(maps.Keys(damageable)), do: (*world).damage,
		when: func(m *model, target string) bool {
			_, name, _ := strings.Cut(target, "@")
			return m.mayDamage(m.host(name))
		}},

	// Volumes in the wrong state or place.
	{name: "roll-back-volume", weight: 6, targets: hostNames, do: onHost((*world).rollBackVolume),
		when: ifHost(func(m *model, h *host) bool { return m.mayReuse(h) && (!m.autopilot || m.secret != "") })},
	{name: "move-directory", weight: 3, targets: hostNames, do: onHost((*world).moveDirectory),
		when: ifHost(func(m *model, h *host) bool { return h.up() && m.allUp() })},
	{name: "foreign-database", weight: 5, targets: hostNames, do: onHost((*world).foreignDatabase), when: ifHost((*model).mayReuse)},
	{name: "foreign-log", weight: 5, targets: hostNames, do: onHost((*world).foreignLog), when: ifHost((*model).mayReuse)},

	// Resets and reused hosts.
	{name: "reset", weight: 3, targets: hostNames, do: onHost((*world).resetMember), when: ifHost((*model).mayWipe)},
	{name: "reset-and-rejoin", weight: 5, targets: hostNames, do: onHost((*world).resetAndRejoin), when: ifHost((*model).mayReuse)},
	{name: "delete-member-directory", weight: 5, targets: hostNames, do: onHost((*world).deleteMemberDirectory), when: ifHost((*model).mayReuse)},
	{name: "fail-restore", weight: 5, targets: hostNames, do: onHost((*world).failRestore), when: ifHost((*model).mayReuse)},
	{name: "reuse-host", weight: 5, targets: hostNames, do: onHost((*world).reuseHost), when: ifHost((*model).mayReuse)},
	{name: "second-cluster", weight: 5, targets: hostNames, do: onHost((*world).secondCluster), when: ifHost((*model).mayReuse)},

	// Clones.
	{name: "clone", weight: 4, beside: true, targets: hostNames, do: onHost(func(w *world, h *host) { w.cloneHosts(h) }), when: ifHost((*model).mayClone)},
	{name: "clone-two", weight: 4, targets: hostNames, do: onHost(func(w *world, h *host) { w.cloneHosts(h, w.via(h)) }),
		when: ifHost(func(m *model, h *host) bool { return m.mayClone(h) && m.size() > 1 })},
	{name: "start-clones", weight: 30, do: func(w *world, _ string) { w.startClones(w.all(w.hasClone)...) },
		when: func(m *model, _ string) bool { return m.quorum() && m.count(m.hasClone) > 0 }},
	{name: "accept-copy", weight: 50, targets: hostNames, do: onHost((*world).acceptCopy),
		when: ifHost(func(m *model, h *host) bool { return m.hasClone(h) && m.size() >= 3 && m.othersUp(h) })},
	{name: "separate-clone", weight: 25, targets: hostNames, do: onHost((*world).separateClone),
		when: ifHost(func(m *model, h *host) bool { return m.hasClone(h) && m.quorum() })},

	// Addresses and discovery.
	{name: "renumber", weight: 3, beside: true, targets: hostNames, do: onHost(func(w *world, h *host) { w.renumber(h) }),
		when: ifHost(func(m *model, h *host) bool { return h.up() && m.quorum() })},
	{name: "renumber-all", weight: 3, do: func(w *world, _ string) { w.renumber(w.all((*host).up)...) },
		when: func(m *model, _ string) bool { return m.size() > 1 && m.allUp() }},
	{name: "omit", weight: 10, targets: hostNames, do: onHost((*world).omit),
		when: ifHost(func(m *model, h *host) bool { return m.autopilot && h.up() && m.size() > 1 && m.allUp() })},
	{name: "list-other-cluster", weight: 10, do: (*world).listOtherCluster,
		when: func(m *model, _ string) bool { return m.autopilot && m.allUp() && m.secret != "" }},
	{name: "unlist-other-cluster", weight: 15, beside: true, repairs: true, do: (*world).unlistOtherCluster,
		when: func(m *model, _ string) bool { return m.neighbor != nil }},

	// Membership.
	{name: "add", weight: 5, targets: hostNames, do: onHost((*world).add),
		when: ifHost(func(m *model, h *host) bool { return !h.member && m.quorum() })},
	{name: "remove", weight: 3, targets: hostNames, do: onHost((*world).remove), when: ifHost((*model).quorumWithout)},
	{name: "readmit", weight: 16, targets: hostNames, do: onHost((*world).readmit),
		when: ifHost(func(m *model, h *host) bool { return h.member && !h.hasData() && m.quorum() })},
	{name: "evict", weight: 3, targets: hostNames, do: onHost((*world).evict), when: ifHost((*model).quorumWithout)},
	{name: "follow-start-advice", weight: 6, targets: hostNames, do: onHost((*world).followStartAdvice),
		when: ifHost(func(m *model, h *host) bool { return !m.autopilot && m.mayStartOutsider(h) && m.quorum() })},
	{name: "follow-recover-advice", weight: 25, targets: hostNames, do: onHost((*world).followRecoverAdvice),
		when: ifHost(func(m *model, h *host) bool {
			return m.recoverAdvice != "" && !h.member && h.peers != nil && m.quorum()
		})},

	// Autopilot.
	{name: "form-with-autopilot", weight: 10, enables: true, do: (*world).formWithAutopilot,
		when: func(m *model, _ string) bool { return m.size() == 0 }},
	{name: "enable-autopilot", weight: 160, enables: true, do: (*world).enableAutopilot,
		when: func(m *model, _ string) bool { return !m.autopilot && m.allUp() }},
	{name: "return-wiped", weight: 12, beside: true, targets: hostNames, do: onHost((*world).returnWiped), when: ifHost((*model).mayReturnWiped)},
	{name: "replace-host", weight: 18, targets: hostNames, do: onHost((*world).replaceHost),
		when: ifHost(func(m *model, h *host) bool { return m.mayLose(h) && m.size() < len(m.hosts) })},
	{name: "grow", weight: 12, targets: hostNames, do: onHost((*world).grow),
		when: ifHost(func(m *model, h *host) bool { return m.autopilot && !h.member && m.allUp() })},
	{name: "shrink", weight: 10, targets: hostNames, do: onHost((*world).shrink), when: ifHost((*model).mayLose)},

	// Certificates and users.
	{name: "issue", weight: 3, mixed: true, targets: users, do: (*world).issueOnline, when: ifQuorum},
	{name: "issue-offline", weight: 4, mixed: true, targets: onHosts(slices.Values(users)), do: (*world).issueOffline,
		when: func(m *model, target string) bool {
			_, name, _ := strings.Cut(target, "@")
			return m.host(name).data != blank
		}},
	{name: "renew", weight: 2, mixed: true, targets: users, do: (*world).renew,
		when: func(m *model, user string) bool { return m.quorum() && m.renewableCert(user) != nil }},
	{name: "revoke", weight: 10, mixed: true, targets: users[:2], do: (*world).revoke, when: ifValidCert},
	{name: "revoke-user", weight: 3, targets: users, do: (*world).revokeUser, when: ifValidCert},
	{name: "delete-user", weight: 10, targets: users[:2], do: (*world).deleteUser, when: ifValidCert},
	{name: "delete-user-unseen", weight: 3, targets: users[:2], do: (*world).deleteUserUnseen, when: ifQuorum},
	{name: "enable-auth", weight: 3, mixed: true, do: (*world).enableAuth,
		when: func(m *model, _ string) bool { return m.quorum() && !m.auth }},

	// Login rules.
	{name: "enable-logins", weight: 160, logsIn: true, targets: loginUsers, do: (*world).enableLogins,
		when: func(m *model, _ string) bool { return !m.logins && m.upgraded && m.quorum() }},
	{name: "add-rule", weight: 14, targets: loginUsers, do: func(w *world, user string) { w.setRule(user, anyBranch) }, when: ifRule(noRule)},
	{name: "narrow-rule", weight: 36, targets: loginUsers, do: func(w *world, user string) { w.setRule(user, mainBranch) }, when: ifRule(anyBranch)},
	{name: "widen-rule", weight: 20, targets: loginUsers, do: func(w *world, user string) { w.setRule(user, anyBranch) }, when: ifRule(mainBranch)},
	{name: "remove-rule", weight: 20, targets: loginUsers, do: (*world).removeRule, when: ifRule(mainBranch, anyBranch)},

	// CAs and keys.
	{name: "rotate-ca", weight: 2, mixed: true, do: (*world).rotateCA, when: ifQuorum},
	{name: "retire-ca", weight: 8, mixed: true, do: (*world).retireCA,
		when: func(m *model, _ string) bool { return m.quorum() && m.oldCAs }},
	{name: "rotate-secret", weight: 3, mixed: true, do: (*world).rotateSecret, when: ifQuorum},
	{name: "forget-secret", weight: 2, do: (*world).forgetSecret,
		when: func(m *model, _ string) bool { return m.quorum() && m.secret != "" }},
	{name: "new-recovery-key", weight: 3, mixed: true, do: (*world).newRecoveryKey,
		when: func(m *model, _ string) bool { return m.quorum() && m.recoveryKey == "" }},

	// Disasters.
	{name: "revert", weight: 2, do: (*world).revert, when: ifQuorum},
	{name: "back-up", weight: 5, mixed: true, do: (*world).backUp, when: ifQuorum},
	{name: "restore", weight: 5, repairs: true, targets: []string{"1", "3"}, do: (*world).restore,
		when: func(m *model, _ string) bool { return m.backup != nil }},
	{name: "restore-then-former-database", weight: 10, do: (*world).restoreThenFormerDatabase,
		when: func(m *model, _ string) bool { return m.backup != nil && m.upgraded && m.quorum() }},
	{name: "restore-keep-cas", weight: 10, repairs: true, targets: []string{"1", "3"}, do: (*world).restoreWithSecret,
		when: func(m *model, _ string) bool { return m.mayKeepCAs() && m.backup.secret != "" }},
	{name: "restore-on-same-hosts", weight: 6, repairs: true, do: (*world).restoreWithHostKeys,
		when: func(m *model, _ string) bool { return m.mayKeepCAs() && len(m.backupHosts()) > 0 }},
	{name: "restore-with-recovery-key", weight: 70, repairs: true, do: (*world).restoreWithRecoveryKey,
		when: func(m *model, _ string) bool { return m.mayKeepCAs() && m.backup.recoveryKey != "" }},
	{name: "restore-with-revocations", weight: 18, do: (*world).restoreWithRevocations,
		when: func(m *model, _ string) bool { return m.backup != nil && !m.backup.diverged && m.quorum() }},
	{name: "restore-from-file", weight: 12, targets: []string{keepCAs, newCAs}, do: (*world).restoreFromFile,
		when: (*model).mayRestoreFromFile},
	{name: "restore-from-directory", weight: 16, targets: []string{keepCAs, newCAs}, do: (*world).restoreFromDirectory,
		when: (*model).mayRestoreFromDirectory},
	{name: "recover", weight: 15, repairs: true, do: (*world).recoverQuorum,
		when: func(m *model, _ string) bool { return m.mayRecover() }},
	{name: "recover-without-flag", weight: 120, repairs: true, targets: []string{"pass", "skip"}, do: (*world).recoverWithoutFlag,
		when: func(m *model, _ string) bool { return m.autopilot && m.mayRecover() }},
	{name: "recover-outsider", weight: 35, targets: hostNames, do: onHost((*world).recoverOutsider), when: ifHost((*model).mayRecoverOutsider)},

	// Continuous backup.
	{name: "enable-backups", weight: 160, ships: true, do: (*world).moveBackups,
		when: func(m *model, _ string) bool { return m.destination == "" && m.upgraded && m.allUp() }},
	{name: "move-backups", weight: 10, do: (*world).moveBackups,
		when: func(m *model, _ string) bool { return m.destination != "" && m.allUp() }},
	{name: "copy-disks", weight: 20, do: (*world).copyDisks,
		when: func(m *model, _ string) bool { return m.destination != "" && m.disks == nil && m.allUp() }},
	{name: "roll-back-disks", weight: 60, do: (*world).rollBackDisks,
		when: func(m *model, _ string) bool { return m.disks != nil && m.allUp() }},
	{name: "follow-conflict", weight: 40, do: (*world).followConflict,
		when: func(m *model, _ string) bool { return m.mayFollowConflict() }},
	{name: "drill", weight: 12, targets: []string{"declared", "undeclared"}, do: (*world).drill,
		when: func(m *model, _ string) bool { return m.destination != "" && m.quorum() && m.secret != "" }},
	{name: "restore-from", weight: 15, do: func(w *world, _ string) { w.restoreFrom(nil) },
		when: func(m *model, _ string) bool { return m.mayRestoreFrom() }},
	{name: "restore-from-with-standby", weight: 40, targets: hostNames, do: onHost((*world).restoreFrom),
		when: ifHost(func(m *model, h *host) bool { return m.autopilot && !h.member && m.mayRestoreFrom() })},

	// Versions.
	{name: "upgrade", weight: 60, mixed: true, targets: hostNames, do: onHost((*world).switchBinary),
		when: ifHost(func(m *model, h *host) bool { return h.previous && h.up() && m.quorum() })},
	{name: "downgrade", weight: 12, mixed: true, targets: hostNames, do: onHost((*world).switchBinary),
		when: ifHost(func(m *model, h *host) bool {
			return !m.upgraded && !m.autopilot && !h.previous && h.up() && m.quorum() && m.count(func(o *host) bool { return o.started && !o.up() }) == 0
		})},
	{name: "finish-upgrade", weight: 100, do: func(w *world, _ string) { w.ctl("", "upgrade", "finish"); w.upgraded = true },
		when: func(m *model, _ string) bool { return !m.upgraded && m.allUp() }},
}

// possible reports whether the model allows the action now.
func (a *action) possible(m *model, target string) bool {
	if m.size() == 0 && !strings.HasPrefix(a.name, "form") {
		return false
	}
	if m.mixed() && !a.mixed {
		return false
	}
	if m.neighbor != nil && !a.beside {
		return false
	}
	return (a.targets == nil || slices.Contains(a.targets, target)) && a.when(m, target)
}

func onHost(do func(*world, *host)) func(*world, string) {
	return func(w *world, name string) { do(w, w.host(name)) }
}

func ifHost(when func(*model, *host) bool) func(*model, string) bool {
	return func(m *model, name string) bool { return when(m, m.host(name)) }
}

func allOfThreeUp(m *model, h *host) bool { return h.up() && m.size() >= 3 && m.allUp() }

func ifQuorum(m *model, _ string) bool       { return m.quorum() }
func ifValidCert(m *model, user string) bool { return m.quorum() && m.validCert(user) != nil }

// onHosts returns a target of the form "part@host" for each part and host.
func onHosts(parts iter.Seq[string]) (targets []string) {
	for _, part := range slices.Sorted(parts) {
		for _, name := range hostNames {
			targets = append(targets, part+"@"+name)
		}
	}
	return targets
}
