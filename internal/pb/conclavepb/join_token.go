package conclavepb

// RevocationTime returns when a token was revoked, or 0 if it was not or the time is not known. The log entry that
// deletes a user has no time, so it marks the user's tokens as revoked at their creation.
func (t *JoinToken) RevocationTime() int64 {
	if t.GetRevoked() == t.GetCreated() {
		return 0
	}
	return t.GetRevoked()
}
