package health

// The conditions during and after an adoption of the built-in CA.
var (
	AdoptionUnfinished = declare(Kind{
		Code:     "adoption",
		Severity: Failure,
		Label:    "Adoption",
		Message:  "{progress}",
		Remedies: remedies{
			do("to {step}").Run("cert", "ca", "adopt"),
		},
	})
	PlaintextClients = declare(Kind{
		Code:     "plaintext-clients",
		Severity: Failure,
		Label:    "Old clients",
		Message:  "accepts plaintext clients at {urls}; revocation does not end this access",
		Remedies: remedies{do("when its clients have moved, change the client URLs to https")},
	})
	AnonymousClients = declare(Kind{
		Code:     "anonymous-clients",
		Severity: Failure,
		Label:    "Old clients",
		Message:  "accepts TLS clients without a certificate; revocation does not end this access",
		Remedies: remedies{do("when its clients have moved, remove the old certificate flags")},
	})
	OldClients = declare(Kind{
		Code:     "old-clients",
		Severity: Note,
		Label:    "Old clients",
		Message:  "a member accepts the old client CA, or presents the old server certificate",
		Remedies: remedies{do("when its clients have moved, remove the old certificate flags")},
	})
	SRVRecords = declare(Kind{
		Code:     "srv-records",
		Severity: Failure,
		Message:  "the SRV records are missing, or name a scheme that the members do not accept",
		Remedies: remedies{do("publish and remove the records that the message names")},
	})
)
