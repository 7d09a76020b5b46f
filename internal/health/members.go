package health

// The conditions of the members, their quorum and the network between them.
var (
	NoQuorum = declare(Kind{
		Code:     "no-quorum",
		Severity: Unavailable,
		Message:  "no quorum: {responding} of {voters} voters are responding, {required} are required",
		Remedies: remedies{
			checkNetwork,
			do("start {members} if they are stopped, with their existing data"),
			startEmptied,
			recoverLast,
		},
	})
	NoLeader = declare(Kind{
		Code:     "no-leader",
		Severity: Unavailable,
		Message:  "no leader is elected",
		Remedies: remedies{do("if this lasts more than a few seconds").Run("debug", "raft", "--cluster")},
	})
	NoReport = declare(Kind{
		Code:     "no-report",
		Severity: Unknown,
		Message:  "{endpoint} did not report the status of its cluster",
		Remedies: remedies{do("check --endpoints, the credentials and this host's network")},
	})
	HostWaiting = declare(Kind{
		Code:     "waiting",
		Severity: Unknown,
		Message:  "this host is waiting to form or join a cluster",
		Remedies: remedies{asReported},
	})
	MemberUnknown = declare(Kind{
		Code:     "member-unknown",
		Severity: Unknown,
		Message:  "the status of {member} is unknown: {error}",
		Remedies: remedies{do("check the network, and its log")},
	})
	MemberNotStarted = declare(Kind{
		Code:     "member-not-started",
		Severity: Degraded,
		Message:  "member {id} has never started",
		Remedies: remedies{do("start it"), do("or remove it").Run("member", "remove", "{id}")},
	})
	MemberUnreachable = declare(Kind{
		Code:     "member-unreachable",
		Severity: Degraded,
		Message:  "{member} is unreachable ({error})",
		Remedies: remedies{do("check its host and its log")},
	})
	MemberStarting = declare(Kind{
		Code:     "member-starting",
		Severity: Degraded,
		Message:  "{member} is not serving clients yet",
		Remedies: remedies{do("its log says what it is waiting for")},
	})
	MemberLagging = declare(Kind{
		Code:     "member-lagging",
		Severity: Degraded,
		Message:  "{member} is {entries} entries behind",
		Remedies: remedies{do("if the lag does not shrink, check its disk and network, including the MTU")},
	})
	MemberNoLeader = declare(Kind{
		Code:     "member-no-leader",
		Severity: Degraded,
		Message:  "{member} has no leader, so its clients cannot write",
		Remedies: remedies{do("to see why").Run("debug", "raft", "--cluster")},
	})
	MemberNameShared = declare(Kind{
		Code:     "member-name-shared",
		Severity: Degraded,
		Message:  "{number} members are named {name} ({members})",
		Remedies: remedies{do("restart all but one of them with a different --name")},
	})
	MemberConflict = declare(Kind{
		Code:     "member-conflict",
		Severity: Degraded,
		Message:  "a member has found another cluster in discovery, an unlisted voter, a copy of a member, or a member whose version is too old",
		Remedies: remedies{asReported},
	})
	MemberClock = declare(Kind{
		Code:     "member-clock",
		Severity: Degraded,
		Message:  "the clock of {member} differs from those of {number} other members by up to {seconds} s",
		Remedies: remedies{do("synchronize it, on its host").RunOnHost("timedatectl", "set-ntp", "true")},
	})
	LinkBroken = declare(Kind{
		Code:     "link-broken",
		Severity: Degraded,
		Message:  "{member} cannot reach {peer} at {url} ({error})",
		Remedies: remedies{waitForDNS, do("allow connections from {member} to that address in the firewalls")},
	})
	EndpointsMixed = declare(Kind{
		Code:     "endpoints-mixed",
		Severity: Failure,
		Message:  "{endpoint} and {other} belong to different clusters, so clients get different data from them",
		Remedies: remedies{do("list the members of only one cluster")},
	})
	EndpointHidden = declare(Kind{
		Code:     "endpoint-hidden",
		Severity: Failure,
		Message:  "{member} advertises the client URL {url}, but {other} responds there",
		Remedies: remedies{
			do("start {member} with --advertise-client-urls and --listen-client-urls that other hosts can reach"),
		},
	})
	EndpointDown = declare(Kind{
		Code:     "endpoint-down",
		Severity: Failure,
		Message:  "{endpoint} is not responding: {error}",
		Remedies: remedies{
			do("start that member if it is stopped, or correct --endpoints (before the first start, pass the server's " +
				"flags to the doctor)"),
			checkNetwork,
			startEmptied,
			readmitEmptied,
		},
	})
	BelowTargetSize = declare(Kind{
		Code:     "below-target-size",
		Severity: Degraded,
		Reason:   "below-target-size",
		Message:  "the cluster has {voters}, but its target size is {size}",
		Remedies: remedies{
			do("start more hosts; with a discovery URL or token, add new ones first (docs/autopilot.md)"),
			do("or check what autopilot is waiting for").Run("status"),
		},
	})
	AutopilotPartial = declare(Kind{
		Code:     "autopilot-partial",
		Severity: Failure,
		Message:  "--autopilot is not set on {members}, so it stops while such a member leads",
		Remedies: remedies{do("set it, and the same discovery flag, on all members")},
	})
	ZoneCritical = declare(Kind{
		Code:     "zone-critical",
		Severity: Failure,
		Message:  "the loss of zone {zone} would cost the quorum, because it has {number} of {voters}",
		Remedies: remedies{do("spread the voters evenly over at least three zones")},
	})
	NodeCritical = declare(Kind{
		Code:     "node-critical",
		Severity: Note,
		Label:    "Nodes",
		Message:  "the loss of node {node} would cost the quorum, because it has {number} of {voters}",
		Remedies: remedies{do(`in production, give each member its own node: see "Place the members" in docs/kubernetes.md`)},
	})
	UpgradeUnfinished = declare(Kind{
		Code:     "upgrade-unfinished",
		Severity: Failure,
		Label:    "Upgrade",
		Message:  "feature level {level} is active and all members support {supported}",
		Remedies: remedies{do("once you no longer need to roll back to the previous version").Run("upgrade", "finish")},
	})
	NoSource = declare(Kind{
		Code:     "no-source",
		Severity: Unavailable,
		Message:  "no member can forward writes to {source}",
		Remedies: remedies{do("check that cluster, and that the replicator is running")},
	})
	FollowBroken = declare(Kind{
		Code:     "follow-broken",
		Severity: Degraded,
		Message:  "{member} cannot serve clients, because it has no connection to the cluster that it follows",
		Remedies: remedies{do("check that cluster, and that the replicator is running")},
	})
)
