package health

// The conditions of the checks themselves.
var (
	CheckTimedOut = declare(Kind{
		Code:     "check-timed-out",
		Severity: Degraded,
		Message:  "timed out after {limit}: a member is down, slow or unreachable",
		Remedies: remedies{do("to see which").Run("status")},
	})
	HostCheckTimedOut = declare(Kind{
		Code:     "host-check-timed-out",
		Severity: Failure,
		Message:  "timed out after {limit}: a disk or a DNS server is not responding",
		Remedies: remedies{do("repeat the command, and check the kernel log if the problem persists")},
	})
	CheckUnknown = declare(Kind{
		Code:     "check-unknown",
		Severity: Unknown,
		Message:  "the check {check} could not run: {reason}",
		Remedies: remedies{do("for details").Run("doctor")},
	})
)
