// Package console tests the console in a real browser: Debian's Chromium, found on PATH. It starts
// members from a build of this checkout (or the binary that CONCLAVE_BINARY names). certutil
// and pk12util of Debian's libnss3-tools import certificates into the browser. Browser and members
// talk to each other on loopback, and to nothing else.
//
// Run it with `make interop T=console`. The package itself is empty.
//
// The console makes these promises, and these tests check them:
//
//	signs in by certificate or password; the token is only in memory     TestSignIn_*, TestLogin_invalidatedWhilePageIsOpen
//	offers nothing that the user may not do                              TestRights_*
//	greets a user with few permissions without an error                  TestAccess_firstPageOfUser
//	warns that authentication is disabled                                TestConditions_authentication
//	gives each condition a row with its remedies and a link              TestConditions_*
//	shows a lost member within two seconds, and the other consoles       TestCluster_lostMembers
//	opens a directory of a million keys with one read                    TestKeys_firstPageOfMany
//	does not show a frozen member as healthy or live                     TestCluster_frozenMember
//	opens without a quorum, and says that writes fail                    TestCluster_noQuorum
//	shows the cluster's health on every page                             TestCluster_healthOnEveryPage
//	charts the load from before the page was opened                      TestCluster_history
//	creates join tokens, and warns before a lockout                      TestCertificates_*
//	shows login rules, and stays usable with 49,000 certificates         TestLoginRules_*
//	previews changes of access as --dry-run does                         TestEffect_*
//	offers commands that work, without control characters                TestCommands_*
//	escapes control and direction characters in names                    TestNames_escaped
//	has enough contrast, in light and dark                               TestColors_contrast
//	follows changes, also with a new leader, or when they are too fast   TestKeys_leaderLost, TestKeys_watchFallsBehind
//	shows text, JSON, YAML, hex and Kubernetes' objects                  TestValues_forms
//	preserves binary data, and stays fast with large values              TestValues_bytes
//	names Kubernetes' fields as k8s.io/api does (-kubernetes=check)      TestKubernetes_*
//	finds keys by substring, within limits and permissions               TestSearch_*
//	previews values, and reads a limited amount for that                 TestPreviews_bounded
//	refuses invalid JSON, keeps unsaved edits, and edits hex             TestEditor_*
//	never overwrites a concurrent change                                 TestKeys_editConflict
//	shows what changed, and restores an old value                        TestHistory_restoreValue
//	shows times beside revisions, and the recent changes of a prefix     TestKeys_times, TestChanges_*
//	shows the sizes that conclave tree shows, in bounded memory          TestSizes_*
//	shows what a deletion removes, and undoes it                         TestKeys_deletionUndone
//	restores a deleted key with its lease, or not at all                 TestKeys_undoKeepsLease
//	shows the result of an action on the screen, and keeps the focus     TestResults_*
//	grants and revokes permissions                                       TestAccess_rights
//	reverts as conclave revert does, also across a reload                TestRevert_*, TestKeys_revertToTime
//	never writes a Kubernetes object                                     TestKubernetes_readOnly, TestKubernetes_sameRuleAsRevert
//	is current, or says that it is not                                   TestRefresh_*, TestKeys_currentOrStale, TestAccess_current
//	leaves nothing of a session that has ended                           TestSignOut_*, TestSession_expiryKeepsDrafts
//	does what a dialog has announced, once                               actions_test.go, keyactions_test.go, accesschange_test.go
//	stores what was typed, and shows every difference                    typing_test.go, difference_test.go
//	says if an answer is partial                                         manyleases_test.go
//	agrees with the commands on the cases in web/testdata                TestCases_*
//	tells who holds a lock or leads, and who waits                       TestLeases_revokedHolder
//	explains permissions, and who loses them                             TestAccess_deletedRoleTellsWhoLosesWhat
//	lists certificates, backups and the audit log                        TestCertificates_revoked, TestAuditLog_*, TestViews_named
//	offers a test of a restore that works as pasted                      TestBackups_*
//	says in a sentence who did what                                      TestAuditLog_sentences
//	adds a client as conclave user add does                              TestAddClient_*
//	requires typing the cluster's name before dangerous actions          TestAccess_*, TestKeys_deletionUndone, TestLeases_*
//	works with the keyboard alone, and has names for screen readers      TestKeyboard_alone, TestViews_named
//	supports phone screens and dark mode                                 TestPictures, TestCluster_narrow
//	withstands what docs/reference/security.md lists                     attacks_test.go
//	stays correct despite clock skew                                     TestClocks_off
//	sends no requests after the page is closed                           TestMember_idle
package console
