package fsm

// Quiet reports whether a command has only housekeeping requests, which a cluster also commits
// while nobody changes anything.
func Quiet(command []byte) bool {
	return hasOnly(command, func(kind *kindRow) bool { return kind.quiet })
}

// MayRevoke reports whether applying a command may revoke a certificate. It does not depend on the state, and is
// safe for concurrent use.
func (*Machine) MayRevoke(command []byte) bool {
	return !hasOnly(command, func(kind *kindRow) bool { return kind.data || kind.quiet })
}

// hasOnly reports whether a command is well-formed, and the kinds of all its requests match.
func hasOnly(command []byte, matches func(*kindRow) bool) bool {
	e, err := decodeEntry(command)
	if err != nil {
		return false
	}

	for {
		req, ok, err := e.next()
		if !ok {
			return err == nil
		}
		if !matches(&kinds[req.kind]) {
			return false
		}
	}
}
