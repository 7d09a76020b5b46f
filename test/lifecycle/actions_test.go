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
	name                string
	weight              int      // how often it is chosen, relative to the other possible actions
	targets             []string // nil if it takes none
	precondition        func(m *model, target string) bool
	do                  func(w *world, target string) // runs the commands and updates the model
	allowsMixedVersions bool                          // possible while members run the previous release
	allowsNeighbor      bool                          // possible while discovery lists another cluster
	restoresQuorum      bool                          // helps to regain the quorum
	enablesAutopilot    bool                          // turns on autopilot, which only some seeds may do
	enablesBackup       bool                          // turns on continuous backup, which only some seeds may do
	enablesLogins       bool                          // adds the first login rule, which only some seeds may do
}

var (
	hostNames = []string{"m1", "m2", "m3", "m4"}
	users     = []string{"alice", "bob", "root"}
)

var actions = []action{
	{name: "form", weight: 4, targets: []string{"1", "3", "3", "3", "open", "open", "previous"}, do: (*world).form,
		precondition: func(m *model, _ string) bool { return m.size() == 0 }},
	{name: "form-with-late-founder", weight: 4, do: (*world).formWithLateFounder,
		precondition: func(m *model, _ string) bool { return m.size() == 0 }},
	{name: "form-by-adoption", weight: 1, targets: []string{"plaintext", "auto-tls"}, do: (*world).formByAdoption,
		precondition: func(m *model, _ string) bool { return m.size() == 0 }},

	// Processes and disks.
	{name: "stop", weight: 4, allowsNeighbor: true, allowsMixedVersions: true, targets: hostNames, do: onHost(func(w *world, h *host) { w.halt(syscall.SIGTERM, h) }),
		precondition: ifHost(func(_ *model, h *host) bool { return h.started })},
	{name: "crash", weight: 4, allowsNeighbor: true, allowsMixedVersions: true, targets: hostNames, do: onHost(func(w *world, h *host) { w.halt(syscall.SIGKILL, h) }),
		precondition: ifHost(func(_ *model, h *host) bool { return h.up() })},
	{name: "start", weight: 12, allowsNeighbor: true, allowsMixedVersions: true, restoresQuorum: true, targets: hostNames, do: onHost(func(w *world, h *host) { w.start(h) }),
		precondition: ifHost(func(_ *model, h *host) bool { return h.down() })},
	{name: "start-outsider", weight: 5, allowsNeighbor: true, targets: hostNames, do: onHost(func(w *world, h *host) { w.startOutsiders(h) }),
		precondition: ifHost((*model).mayStartOutsider)},
	{name: "start-outsiders", weight: 10, allowsNeighbor: true, do: func(w *world, _ string) { w.startOutsiders(w.hostsWhere(w.mayStartOutsider)...) },
		precondition: func(m *model, _ string) bool { return m.count(m.mayStartOutsider) > 1 }},
	{name: "watch-outsiders", weight: 20, allowsNeighbor: true, do: func(w *world, _ string) { w.watchOutsiders(beyondPeerTimeout, w.hostsWhere((*host).waiting)...) },
		precondition: func(m *model, _ string) bool { return !m.quorum() && m.count((*host).waiting) > 0 }},
	{name: "wipe", weight: 3, targets: hostNames, do: onHost((*world).wipe), precondition: ifHost((*model).mayWipe)},
	{name: "wipe-host", weight: 3, targets: hostNames, do: onHost((*world).wipeHost), precondition: ifHost((*model).mayWipe)},
	{name: "lose-file", weight: 8, targets: onHosts(maps.Keys(deletableFiles)), do: (*world).loseFile, precondition: (*model).mayLoseFile},
	{name: "lose-record", weight: 3, targets: hostNames, do: onHost((*world).loseRecord),
		precondition: ifHost(func(_ *model, h *host) bool { return h.record != nil && !h.started })},
	{name: "wipe-all-but", weight: 2, allowsNeighbor: true, targets: hostNames, do: onHost((*world).wipeAllBut),
		precondition: ifHost(func(m *model, h *host) bool { return h.hasData() && m.count((*host).hasData) > 1 })},
	{name: "copy-directory", weight: 4, targets: hostNames, do: onHost(func(w *world, h *host) { w.copyDirectories(h) }),
		precondition: ifHost(func(m *model, h *host) bool { return h.hasData() && !h.hasCopy && m.size() > 2 })},
	{name: "forget-moved-directory", weight: 3, targets: hostNames, do: onHost((*world).forgetMovedDirectory),
		precondition: ifHost(func(m *model, h *host) bool { return h.up() && h.record != nil && m.allUp() })},
	{name: "return-former-directory", weight: 4, targets: hostNames, do: onHost((*world).returnFormerDirectory), precondition: ifHost((*model).mayDamage)},
	{name: "roll-back", weight: 150, targets: hostNames, do: onHost((*world).rollBack),
		precondition: ifHost(func(m *model, h *host) bool { return h.hasCopy && m.othersUp(h) })},
	{name: "roll-back-all-but-paused", weight: 4, targets: hostNames, precondition: ifHost(allOfThreeUp),
		do: onHost(func(w *world, h *host) { w.rollBackAllBut(h, true) })},
	{name: "roll-back-all-but-stopped", weight: 3, targets: hostNames, precondition: ifHost(allOfThreeUp),
		do: onHost(func(w *world, h *host) { w.rollBackAllBut(h, false) })},
	{name: "damage", weight: 7, targets: onHosts(maps.Keys(damageTargets)), do: (*world).damage,
		precondition: func(m *model, target string) bool {
			_, name, _ := strings.Cut(target, "@")
			return m.mayDamage(m.host(name))
		}},

	// Volumes in the wrong state or place.
	{name: "roll-back-volume", weight: 6, targets: hostNames, do: onHost((*world).rollBackVolume),
		precondition: ifHost(func(m *model, h *host) bool { return m.mayReuse(h) && (!m.autopilot || m.secret != "") })},
	{name: "move-directory", weight: 3, targets: hostNames, do: onHost((*world).moveDirectory),
		precondition: ifHost(func(m *model, h *host) bool { return h.up() && m.allUp() })},
	{name: "foreign-database", weight: 5, targets: hostNames, do: onHost((*world).startWithForeignDatabase), precondition: ifHost((*model).mayReuse)},
	{name: "foreign-log", weight: 5, targets: hostNames, do: onHost((*world).startWithForeignLog), precondition: ifHost((*model).mayReuse)},

	// Resets and reused hosts.
	{name: "reset", weight: 3, targets: hostNames, do: onHost((*world).resetMember), precondition: ifHost((*model).mayWipe)},
	{name: "reset-and-rejoin", weight: 5, targets: hostNames, do: onHost((*world).resetAndRejoin), precondition: ifHost((*model).mayReuse)},
	{name: "delete-member-directory", weight: 5, targets: hostNames, do: onHost((*world).deleteMemberDirectory), precondition: ifHost((*model).mayReuse)},
	{name: "fail-restore", weight: 5, targets: hostNames, do: onHost((*world).failRestore), precondition: ifHost((*model).mayReuse)},
	{name: "reuse-host", weight: 5, targets: hostNames, do: onHost((*world).reuseHost), precondition: ifHost((*model).mayReuse)},
	{name: "second-cluster", weight: 5, targets: hostNames, do: onHost((*world).secondCluster), precondition: ifHost((*model).mayReuse)},

	// Clones.
	{name: "clone", weight: 4, allowsNeighbor: true, targets: hostNames, do: onHost(func(w *world, h *host) { w.cloneHosts(h) }), precondition: ifHost((*model).mayClone)},
	{name: "clone-two", weight: 4, targets: hostNames, do: onHost(func(w *world, h *host) { w.cloneHosts(h, w.endpointHost(h)) }),
		precondition: ifHost(func(m *model, h *host) bool { return m.mayClone(h) && m.size() > 1 })},
	{name: "start-clones", weight: 30, do: func(w *world, _ string) { w.startClones(w.hostsWhere(w.hasClone)...) },
		precondition: func(m *model, _ string) bool { return m.quorum() && m.count(m.hasClone) > 0 }},
	{name: "accept-copy", weight: 50, targets: hostNames, do: onHost((*world).acceptCopy),
		precondition: ifHost(func(m *model, h *host) bool { return m.hasClone(h) && m.size() >= 3 && m.othersUp(h) })},
	{name: "separate-clone", weight: 25, targets: hostNames, do: onHost((*world).separateClone),
		precondition: ifHost(func(m *model, h *host) bool { return m.hasClone(h) && m.quorum() })},

	// Addresses and discovery.
	{name: "renumber", weight: 3, allowsNeighbor: true, targets: hostNames, do: onHost(func(w *world, h *host) { w.changeAddresses(h) }),
		precondition: ifHost(func(m *model, h *host) bool { return h.up() && m.quorum() })},
	{name: "renumber-all", weight: 3, do: func(w *world, _ string) { w.changeAddresses(w.hostsWhere((*host).up)...) },
		precondition: func(m *model, _ string) bool { return m.size() > 1 && m.allUp() }},
	{name: "omit", weight: 10, targets: hostNames, do: onHost((*world).omit),
		precondition: ifHost(func(m *model, h *host) bool { return m.autopilot && h.up() && m.size() > 1 && m.allUp() })},
	{name: "list-other-cluster", weight: 10, do: (*world).listOtherCluster,
		precondition: func(m *model, _ string) bool { return m.autopilot && m.allUp() && m.secret != "" }},
	{name: "unlist-other-cluster", weight: 15, allowsNeighbor: true, restoresQuorum: true, do: (*world).unlistOtherCluster,
		precondition: func(m *model, _ string) bool { return m.neighbor != nil }},

	// Membership.
	{name: "add", weight: 5, targets: hostNames, do: onHost((*world).add),
		precondition: ifHost(func(m *model, h *host) bool { return !h.member && m.quorum() })},
	{name: "remove", weight: 3, targets: hostNames, do: onHost((*world).remove), precondition: ifHost((*model).quorumWithout)},
	{name: "readmit", weight: 16, targets: hostNames, do: onHost((*world).readmit),
		precondition: ifHost(func(m *model, h *host) bool { return h.member && !h.hasData() && m.quorum() })},
	{name: "evict", weight: 3, targets: hostNames, do: onHost((*world).evict), precondition: ifHost((*model).quorumWithout)},
	{name: "follow-start-advice", weight: 6, targets: hostNames, do: onHost((*world).followStartAdvice),
		precondition: ifHost(func(m *model, h *host) bool { return !m.autopilot && m.mayStartOutsider(h) && m.quorum() })},
	{name: "follow-recover-advice", weight: 25, targets: hostNames, do: onHost((*world).followRecoverAdvice),
		precondition: ifHost(func(m *model, h *host) bool {
			return m.recoverAdvice != "" && !h.member && h.peers != nil && m.quorum()
		})},

	// Autopilot.
	{name: "form-with-autopilot", weight: 10, enablesAutopilot: true, do: (*world).formWithAutopilot,
		precondition: func(m *model, _ string) bool { return m.size() == 0 }},
	{name: "enable-autopilot", weight: 160, enablesAutopilot: true, do: (*world).enableAutopilot,
		precondition: func(m *model, _ string) bool { return !m.autopilot && m.allUp() }},
	{name: "return-wiped", weight: 12, allowsNeighbor: true, targets: hostNames, do: onHost((*world).rejoinWiped), precondition: ifHost((*model).mayRejoinWiped)},
	{name: "replace-host", weight: 18, targets: hostNames, do: onHost((*world).replaceHost),
		precondition: ifHost(func(m *model, h *host) bool { return m.mayLose(h) && m.size() < len(m.hosts) })},
	{name: "grow", weight: 12, targets: hostNames, do: onHost((*world).grow),
		precondition: ifHost(func(m *model, h *host) bool { return m.autopilot && !h.member && m.allUp() })},
	{name: "shrink", weight: 10, targets: hostNames, do: onHost((*world).shrink), precondition: ifHost((*model).mayLose)},

	// Certificates and users.
	{name: "issue", weight: 3, allowsMixedVersions: true, targets: users, do: (*world).issueOnline, precondition: ifQuorum},
	{name: "issue-offline", weight: 4, allowsMixedVersions: true, targets: onHosts(slices.Values(users)), do: (*world).issueOffline,
		precondition: func(m *model, target string) bool {
			_, name, _ := strings.Cut(target, "@")
			return m.host(name).data != blank
		}},
	{name: "renew", weight: 2, allowsMixedVersions: true, targets: users, do: (*world).renew,
		precondition: func(m *model, user string) bool { return m.quorum() && m.renewableCert(user) != nil }},
	{name: "revoke", weight: 10, allowsMixedVersions: true, targets: users[:2], do: (*world).revoke, precondition: ifValidCert},
	{name: "revoke-user", weight: 3, targets: users, do: (*world).revokeUser, precondition: ifValidCert},
	{name: "delete-user", weight: 10, targets: users[:2], do: (*world).deleteUser, precondition: ifValidCert},
	{name: "delete-user-unseen", weight: 3, targets: users[:2], do: (*world).deleteUserUnseen, precondition: ifQuorum},
	{name: "enable-auth", weight: 12, allowsMixedVersions: true, do: (*world).enableAuth,
		precondition: func(m *model, _ string) bool { return m.quorum() && !m.auth }},

	// Login rules.
	{name: "enable-logins", weight: 160, enablesLogins: true, targets: loginUsers, do: (*world).enableLogins,
		precondition: func(m *model, _ string) bool { return !m.logins && m.upgraded && m.quorum() }},
	{name: "add-rule", weight: 14, targets: loginUsers, do: func(w *world, user string) { w.setRule(user, anyBranch) }, precondition: ifRule(noRule)},
	{name: "narrow-rule", weight: 36, targets: loginUsers, do: func(w *world, user string) { w.setRule(user, mainBranch) }, precondition: ifRule(anyBranch)},
	{name: "widen-rule", weight: 20, targets: loginUsers, do: func(w *world, user string) { w.setRule(user, anyBranch) }, precondition: ifRule(mainBranch)},
	{name: "remove-rule", weight: 20, targets: loginUsers, do: (*world).removeRule, precondition: ifRule(mainBranch, anyBranch)},

	// CAs and keys.
	{name: "rotate-ca", weight: 2, allowsMixedVersions: true, do: (*world).rotateCA, precondition: ifQuorum},
	{name: "retire-ca", weight: 8, allowsMixedVersions: true, do: (*world).retireCA,
		precondition: func(m *model, _ string) bool { return m.quorum() && m.oldCAs }},
	{name: "rotate-secret", weight: 3, allowsMixedVersions: true, do: (*world).rotateSecret, precondition: ifQuorum},
	{name: "forget-secret", weight: 2, do: (*world).forgetSecret,
		precondition: func(m *model, _ string) bool { return m.quorum() && m.secret != "" }},
	{name: "new-recovery-key", weight: 3, allowsMixedVersions: true, do: (*world).newRecoveryKey,
		precondition: func(m *model, _ string) bool { return m.quorum() && m.recoveryKey == "" }},

	// Disasters.
	{name: "revert", weight: 2, do: (*world).revert, precondition: ifQuorum},
	{name: "back-up", weight: 5, allowsMixedVersions: true, do: (*world).backUp, precondition: ifQuorum},
	{name: "restore", weight: 5, restoresQuorum: true, targets: []string{"1", "3"}, do: (*world).restore,
		precondition: func(m *model, _ string) bool { return m.backup != nil }},
	{name: "restore-then-former-database", weight: 10, do: (*world).restoreThenFormerDatabase,
		precondition: func(m *model, _ string) bool { return m.backup != nil && m.upgraded && m.quorum() }},
	{name: "restore-keep-cas", weight: 10, restoresQuorum: true, targets: []string{"1", "3"}, do: (*world).restoreWithSecret,
		precondition: func(m *model, _ string) bool { return m.mayKeepCAs() && m.backup.secret != "" }},
	{name: "restore-with-late-founder", weight: 10, do: (*world).restoreWithLateFounder,
		precondition: func(m *model, _ string) bool {
			unchanged := m.mayKeepCAs() && !m.backup.diverged && m.backup.secret != "" && m.backup.secret == m.secret
			return unchanged && !m.autopilot && m.size() == 3 && m.allUp() && !m.hosts[3].member
		}},
	{name: "restore-on-same-hosts", weight: 6, restoresQuorum: true, do: (*world).restoreWithHostKeys,
		precondition: func(m *model, _ string) bool { return m.mayKeepCAs() && len(m.backupHosts()) > 0 }},
	{name: "restore-with-recovery-key", weight: 70, restoresQuorum: true, do: (*world).restoreWithRecoveryKey,
		precondition: func(m *model, _ string) bool { return m.mayKeepCAs() && m.backup.recoveryKey != "" }},
	{name: "restore-with-revocations", weight: 18, do: (*world).restoreWithRevocations,
		precondition: func(m *model, _ string) bool { return m.backup != nil && !m.backup.diverged && m.quorum() }},
	{name: "restore-from-file", weight: 12, targets: []string{keepCAs, newCAs}, do: (*world).restoreFromFile,
		precondition: (*model).mayRestoreFromFile},
	{name: "restore-over-old-data", weight: 12, do: (*world).restoreOverOldData, precondition: (*model).mayRestoreOverOldData},
	{name: "restore-from-directory", weight: 16, targets: []string{keepCAs, newCAs}, do: (*world).restoreFromDirectory,
		precondition: (*model).mayRestoreFromDirectory},
	{name: "recover", weight: 15, restoresQuorum: true, do: (*world).recoverQuorum,
		precondition: func(m *model, _ string) bool { return m.mayRecover() }},
	{name: "recover-without-flag", weight: 120, restoresQuorum: true, targets: []string{"pass", "skip"}, do: (*world).recoverWithoutFlag,
		precondition: func(m *model, _ string) bool { return m.autopilot && m.mayRecover() }},
	{name: "recover-outsider", weight: 35, targets: hostNames, do: onHost((*world).recoverOutsider), precondition: ifHost((*model).mayRecoverOutsider)},

	// Continuous backup.
	{name: "enable-backups", weight: 160, enablesBackup: true, do: (*world).moveBackups,
		precondition: func(m *model, _ string) bool { return m.destination == "" && m.upgraded && m.allUp() }},
	{name: "move-backups", weight: 10, do: (*world).moveBackups,
		precondition: func(m *model, _ string) bool { return m.destination != "" && m.allUp() }},
	{name: "copy-disks", weight: 20, do: (*world).copyDisks,
		precondition: func(m *model, _ string) bool { return m.destination != "" && m.disks == nil && m.allUp() }},
	{name: "roll-back-disks", weight: 60, do: (*world).rollBackDisks,
		precondition: func(m *model, _ string) bool { return m.disks != nil && m.allUp() }},
	{name: "follow-conflict", weight: 40, do: (*world).followConflict,
		precondition: func(m *model, _ string) bool { return m.mayFollowConflict() }},
	{name: "drill", weight: 12, targets: []string{"declared", "undeclared"}, do: (*world).drill,
		precondition: func(m *model, _ string) bool { return m.destination != "" && m.quorum() && m.secret != "" }},
	{name: "restore-from", weight: 15, do: func(w *world, _ string) { w.restoreFrom(nil) },
		precondition: func(m *model, _ string) bool { return m.mayRestoreFrom() }},
	{name: "restore-from-with-standby", weight: 40, targets: hostNames, do: onHost((*world).restoreFrom),
		precondition: ifHost(func(m *model, h *host) bool { return m.autopilot && !h.member && m.mayRestoreFrom() })},

	// Versions.
	{name: "upgrade", weight: 60, allowsMixedVersions: true, targets: hostNames, do: onHost((*world).switchBinary),
		precondition: ifHost(func(m *model, h *host) bool { return h.previousRelease && h.up() && m.quorum() })},
	{name: "downgrade", weight: 12, allowsMixedVersions: true, targets: hostNames, do: onHost((*world).switchBinary),
		precondition: ifHost(func(m *model, h *host) bool {
			return !m.upgraded && !m.autopilot && !h.previousRelease && h.up() && m.quorum() && m.count(func(o *host) bool { return o.started && !o.up() }) == 0
		})},
	{name: "finish-upgrade", weight: 100, do: func(w *world, _ string) { w.ctl("", "upgrade", "finish"); w.upgraded = true },
		precondition: func(m *model, _ string) bool { return !m.upgraded && m.allUp() }},
}

// possible reports whether the model allows the action now.
func (a *action) possible(m *model, target string) bool {
	if m.size() == 0 && !strings.HasPrefix(a.name, "form") {
		return false
	}
	if m.mixedVersions() && !a.allowsMixedVersions {
		return false
	}
	if m.neighbor != nil && !a.allowsNeighbor {
		return false
	}
	return (a.targets == nil || slices.Contains(a.targets, target)) && a.precondition(m, target)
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
