package conclavepb

// The values of CertificateRecord.Use.
const (
	// UseConnected means that a connection with the certificate is open.
	UseConnected = "connected"
	// UseUsed means that it has been used, and that its holder has not switched to another.
	UseUsed = "used"
	// UseReplaced means that its holder has another, and no connection is open.
	UseReplaced = "replaced"
	// UseUnused means that no member has seen it.
	UseUnused = "unused"
	// UseUnknown means that it appears replaced or unused, but a member did not report.
	UseUnknown = "unknown"
)
