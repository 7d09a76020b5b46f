package ledger

const (
	// The inventory is nearly full with nearlyFull records. If there are login rules, it is also nearly full
	// with nearlyFullForLogins records that are not from logins.
	nearlyFull          = 60_000
	nearlyFullForLogins = 40_000

	// maxUnexpired bounds the unexpired certificates of one caller, including revoked ones.
	maxUnexpired = 30_000
	// smallShare replaces maxUnexpired while unexpired certificates nearly fill the inventory.
	smallShare = 256
)

// occupancy counts records of the inventory.
type occupancy struct{ all, logins, own int }

// occupancyAt counts the records that have not expired at a time.
func (v *View) occupancyAt(now int64, caller string) occupancy {
	return occupancy{
		all:    v.issued.unexpired(allRecords, now).Len(),
		logins: v.issued.unexpired(allLogins, now).Len(),
		own:    v.issued.unexpired(requestsBy(caller), now).Len(),
	}
}

func (v *View) nearlyFullWith(o occupancy) bool {
	return o.all >= nearlyFull || (len(v.rules) > 0 && o.all-o.logins >= nearlyFullForLogins)
}

// CheckShare returns an error that wraps ErrRejected if another certificate for a caller would take space that
// others need. It covers what quotas do not: revoked certificates, and several callers together.
// It runs before the log, so concurrent requests can exceed its limits.
func (v *View) CheckShare(caller string, now int64) error {
	if v.orEmpty().issued.len() < maxUnexpired {
		return nil
	}
	unexpired := v.occupancyAt(now, caller)
	switch {
	case unexpired.own >= maxUnexpired:
		return reject("%q has requested %d certificates that have not expired, including revoked ones: "+
			"wait until some expire, or ask an administrator to issue the certificate", caller, unexpired.own)
	case v.nearlyFullWith(unexpired) && unexpired.own >= smallShare:
		return reject("the inventory is nearly full, and %q has requested %d certificates that have not expired: "+
			"wait until some expire, or ask an administrator to issue the certificate", caller, unexpired.own)
	}
	return nil
}
