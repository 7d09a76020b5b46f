package fsm

import "testing"

func commandOfKinds(kinds ...Kind) []byte {
	data := AppendHeader(nil, 1, 1)
	for _, kind := range kinds {
		data = AppendRaw(data, kind, ByMember, []byte("body"))
	}
	return data
}

func TestQuiet(t *testing.T) {
	idle := commandOfKinds(KindTermOpen, KindLeaseClock, KindTokenRenew, KindAuditAnchor, KindCompare)
	if !Quiet(idle) || Quiet(idle[:len(idle)-1]) || Quiet(nil) {
		t.Error("only the complete command is quiet")
	}
	for _, kind := range []Kind{KindPut, KindLeaseGrant, KindLeaseExpire, KindLedger, KindTrust, KindUserDelete, KindRoleRevokePermission, KindReserved} {
		if Quiet(commandOfKinds(KindLeaseClock, kind)) {
			t.Errorf("kind %d is quiet", kind)
		}
	}
}

// Only keys, leases and housekeeping are known to revoke nothing. One other request in a batch is enough.
func TestMayRevoke(t *testing.T) {
	var m *Machine

	steady := commandOfKinds(KindPut, KindDeleteRange, KindTxn, KindCompact, KindLeaseGrant, KindLeaseRevoke, KindLeaseClock,
		KindLeaseExpire, KindTokenIssue, KindTokenRenew, KindTermOpen, KindAuditAnchor)
	if m.MayRevoke(steady) {
		t.Error("the usual work of a cluster counts as a revocation")
	}
	if !m.MayRevoke(steady[:len(steady)-1]) {
		t.Error("a malformed command counts as harmless")
	}

	// The certificates of a login rule also end when authentication is disabled, or their user becomes root.
	for _, kind := range []Kind{
		KindLedger, KindTrust, KindUserDelete, KindLoginRule, KindFollow, KindAuthDisable, KindUserGrantRole, KindReserved,
	} {
		if !m.MayRevoke(commandOfKinds(KindPut, kind, KindPut)) {
			t.Errorf("kind %d counts as harmless", kind)
		}
	}
}
