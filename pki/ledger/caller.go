package ledger

import pb "github.com/conclave-kv/conclave/internal/pb/conclavepb"

// Caller is the client that requests a certificate over the client port.
type Caller struct {
	// Name is the user's name, empty if the user is unknown.
	Name string
	// Limited is set for a user without the role root, to whom View.CheckShare applies.
	Limited bool
	// Within are the quotas of a user who may issue only some certificates. At least one must not be
	// exhausted.
	Within []*pb.Quota
	// Reserved are hosts that the certificate must not name.
	Reserved []string
	// Serial is the serial number of the caller's own certificate, nil if it presented none.
	Serial []byte
	// Replaces is the serial number of the certificate that the caller says it overwrites, or nil.
	Replaces []byte
	// Rule is the login rule that has accepted the caller's OIDC token, and Login the entry for the inventory.
	// Both are nil for other callers.
	Rule  *pb.LoginRule
	Login *pb.Login
}
