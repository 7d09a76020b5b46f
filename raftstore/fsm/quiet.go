package fsm

// Quiet reports whether a command has only housekeeping requests, which a cluster also commits
// while nobody changes anything.
func Quiet(data []byte) bool {
	e, err := decodeEntry(data)
	for err == nil {
		var req request
		var ok bool
		if req, ok, err = e.next(); !ok {
			break
		}
		switch req.kind {
		case KindTermOpen, KindAttributes, KindClusterVersion, KindLeaseClock, KindTokenIssue, KindTokenRenew,
			KindAuditAnchor, KindCompare, KindCompact, KindClusterSize, KindCopy, KindBranch:
		default:
			return false
		}
	}
	return err == nil
}
