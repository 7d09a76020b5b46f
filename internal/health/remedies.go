package health

// The remedies for members that do not respond. Silence never justifies stopping, restarting or removing a member,
// because the fault may be on the observer's side.
var (
	checkNetwork = do("check this host's network")
	waitForDNS   = do("if the IP address of {hostname} has just changed, wait for DNS caches to expire")

	// With the flags of its first start, a member that has lost its data may form a second cluster.
	startEmptied   = do("start a member that has lost its data only with --initial-cluster-state existing")
	readmitEmptied = do("without --autopilot, readmit such a member first").Run("member", "readmit", "NAME")

	// A recovery while the others still have their data would create a second cluster, so there is no command to paste.
	recoverLast = do("only if the disks of a majority are permanently lost, see docs/recovery.md for conclave recover; " +
		"never use it for members that are merely down or unreachable")
)

// Other remedies that several conditions share.
var (
	// asReported is for the reference, where Kind.Text or Kind.From supplies the remedy.
	asReported = do("the remedy depends on the cause; follow the message")

	needsRoot        = do("if authentication is enabled, run the commands as a user with the root role")
	disarmLater      = do("if the alarm has not cleared a minute later").Run("alarm", "disarm")
	checkDestination = do("check the destination and its credentials")
	adoptFirst       = do(`a member that has run without a secret also needs --adopt-ca (see "Secure a running cluster")`)
	diagnoseRenewal  = do("with the built-in CA, see on that host why automatic renewal failed").RunOnHost("conclave", "doctor")
	unsetVariables   = do(`if it calls AWS with another identity, start it with "unset {variables};"`)
)
