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
		if !kinds[req.kind].quiet {
			return false
		}
	}
	return err == nil
}
