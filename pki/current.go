package pki

// pendingRing is a keyring with CAs that Run has not adopted yet.
type pendingRing struct {
	keyring
	adopted *keyring // from which it has this member's certificates
}

// current returns the keyring that decides which certificates and which cluster secret are trusted.
//
// Run adopts a change of the CAs in the background, and only after it has written them to disk, which
// can be slow or fail. A retirement, an eviction or a new secret must not wait for that. So while the
// ledger is ahead, the result has the ledger's CAs, but not their keys; see signingRing. current never blocks.
func (r *Renewer) current() *keyring {
	ring := r.ring.Load()
	t := r.view().Trust()
	// Each change raises the vault's number. The ledger is behind while the member replays its log.
	if t.GetVault().GetNumber() <= ring.trust.GetVault().GetNumber() {
		return ring
	}
	if p := r.pending.Load(); p != nil && p.adopted == ring && p.trust == t {
		return &p.keyring
	}

	known, err := parseTrust(t)
	if err != nil {
		return ring // Run logs the error
	}

	p := &pendingRing{adopted: ring, keyring: keyring{
		trust: t, known: known, roots: known[len(known)-1],
		peer: ring.peer, admission: ring.admission, server: ring.server,
	}}
	r.pending.Store(p)
	return &p.keyring
}
