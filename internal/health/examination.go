package health

// The conditions that doctor finds on a host, with the server's settings.
var (
	SettingsInvalid = declare(Kind{
		Code:     "settings-invalid",
		Severity: Failure,
		Message:  "a start would refuse the settings",
		Remedies: remedies{do("correct the setting that the message names")},
	})
	FileMayBeDenied = declare(Kind{
		Code:     "file-may-be-denied",
		Severity: Warning,
		Message:  "the member's user cannot open a file, but its service may have more groups, or may not use that file",
		Remedies: remedies{do("if the member does not start, grant its user access")},
	})
	LogUnwritable = declare(Kind{
		Code:     "log-unwritable",
		Severity: Warning,
		Message:  "the audit log or a log file cannot be written; the member starts anyway",
		Remedies: remedies{do("repair the output that the message names; the member resumes it without a restart")},
	})
	BackupsUnusable = declare(Kind{
		Code:     "backups-unusable",
		Severity: Warning,
		Message:  "the member starts, but cannot write backups",
		Remedies: remedies{do("repair the file or directory that the message names; the member resumes its backups without a restart")},
	})
	SettingIgnored = declare(Kind{
		Code:     "setting-ignored",
		Severity: Failure,
		Message:  "a flag, variable or file that you probably rely on is ignored",
		Remedies: remedies{do("correct or remove the setting that the message names")},
	})
	PeersUnknown = declare(Kind{
		Code:     "peers-unknown",
		Severity: Failure,
		Message:  "neither the data directory nor discovery yields the members",
		Remedies: remedies{do("check the discovery flags and their source")},
	})
	DirectoryUnusable = declare(Kind{
		Code:     "directory-unusable",
		Severity: Failure,
		Message:  "the data directory is unusable, or belongs to another member",
		Remedies: remedies{asReported},
	})
	MembershipMismatch = declare(Kind{
		Code:     "membership-mismatch",
		Severity: Failure,
		Message:  "this host does not match the membership of the running cluster",
		Remedies: remedies{asReported},
	})
	RestoreIncomplete = declare(Kind{
		Code:     "restore-incomplete",
		Severity: Failure,
		Message:  "some hosts wait without their data, as in a restore, while others still have the old data",
		Remedies: remedies{asReported},
	})
	HostRemoved = declare(Kind{
		Code:     "host-removed",
		Severity: Note,
		Message:  "this host's member was removed from cluster {cluster}; while the host runs, it asks autopilot to add it again",
		Remedies: remedies{do("to see whether it is a standby, or what autopilot is waiting for, on a member's host").RunOnHost("conclave", "status")},
	})
	SchemesMixed = declare(Kind{
		Code:     "schemes-mixed",
		Severity: Failure,
		Message:  "the schemes of the URLs do not match each other, or the TLS settings",
		Remedies: remedies{do("use the same scheme on all members")},
	})
	PortUnavailable = declare(Kind{
		Code:     "port-unavailable",
		Severity: Failure,
		Message:  "a start could not listen on one of its addresses",
		Remedies: remedies{do("check the listen URLs, and which process uses the port")},
	})
	SidePortUnavailable = declare(Kind{
		Code:     "side-port-unavailable",
		Severity: Warning,
		Message:  "the member would start without its port for metrics, the console, discovery or DNS",
		Remedies: remedies{do("check the listen URLs, and which process uses the port")},
	})
	NameUnresolved = declare(Kind{
		Code:     "name-unresolved",
		Severity: Failure,
		Message:  "the host name of a member does not resolve",
		Remedies: remedies{do("check this host's resolver, and the DNS record")},
	})
	DiscoveryInherits = declare(Kind{
		Code:     "discovery-inherits",
		Severity: Note,
		Message:  "the command inherits the AWS variables for backups",
		Remedies: remedies{unsetVariables},
	})
	DiscoveryFails = declare(Kind{
		Code:     "discovery-fails",
		Severity: Failure,
		Message:  "{error}; the command inherits the AWS variables for backups",
		Remedies: remedies{unsetVariables},
	})
	DiscoverySlow = declare(Kind{
		Code:     "discovery-slow",
		Severity: Unknown,
		Message:  "{error}; the command inherits the AWS variables for backups",
		Remedies: remedies{unsetVariables},
	})
	PeerStopped = declare(Kind{
		Code:     "peer-stopped",
		Severity: Failure,
		Message:  "{member} ({url}): connection refused",
		Remedies: remedies{
			do("start that member"),
			do("if it is running, it may be waiting, as in a restore; for the cause, on that host").RunOnHost("conclave", "doctor"),
			do("if that finds no cause, open the port in its firewall"),
			startEmptied,
			readmitEmptied,
		},
	})
	PeerNeverStarted = declare(Kind{
		Code:     "peer-never-started",
		Severity: Failure,
		Message:  "{member} ({url}) has never started in this cluster: connection refused",
		Remedies: remedies{do("for the cause and the next step, on that host").RunOnHost("conclave", "doctor"), checkNetwork},
	})
	PeerUnreachable = declare(Kind{
		Code:     "peer-unreachable",
		Severity: Failure,
		Message:  "{member} ({url}) is unreachable: {error}",
		Remedies: remedies{
			waitForDNS,
			checkNetwork,
			do("start its host if it is stopped, or allow connections from this host to that port in the firewalls"),
		},
	})
	PeerSilent = declare(Kind{
		Code:     "peer-silent",
		Severity: Failure,
		Message: "{member} ({url}) accepts connections but does not respond: the network drops packets, its process is hung " +
			"or paused, or another process is using the port",
		Remedies: remedies{checkNetwork, do("check its host and its log")},
	})
	HostRejected = declare(Kind{
		Code:     "host-rejected",
		Severity: Failure,
		Message:  "this host is rejected by {members}",
		Remedies: remedies{asReported},
	})
	HostEmptied = declare(Kind{
		Code:     "host-emptied",
		Severity: Failure,
		Message:  "no member is serving, and this host was a member but its data directory is empty",
		Remedies: remedies{
			do("check that its volume is mounted"),
			do("if disks are lost, see docs/recovery.md before you start it"),
			do("only if you deleted the entire cluster on purpose, run this on each host before you start it").Run("reset", "--forget-cluster"),
		},
	})
	NoMemberServing = declare(Kind{
		Code:     "no-member-serving",
		Severity: Failure,
		Message:  "no member is serving",
		Remedies: remedies{
			do("start those that are stopped, and check the logs of those that are starting"),
			checkNetwork,
			startEmptied,
			recoverLast,
		},
	})
	OnlyMemberDown = declare(Kind{
		Code:     "only-member-down",
		Severity: Failure,
		Message:  "this member is not serving",
		Remedies: remedies{do("start it if it is stopped, otherwise check its log")},
	})
	HostClock = declare(Kind{
		Code:     "host-clock",
		Severity: Failure,
		Message:  "this host's clock is out of sync: the other members differ from it by {offsets}",
		Remedies: remedies{do("synchronize it").RunOnHost("timedatectl", "set-ntp", "true")},
	})
	ClocksDiffer = declare(Kind{
		Code:     "clocks-differ",
		Severity: Failure,
		Message:  "the clocks of this host and of {members} differ",
		Remedies: remedies{do("synchronize both").RunOnHost("timedatectl", "set-ntp", "true")},
	})
	DirectoryInaccessible = declare(Kind{
		Code:     "directory-inaccessible",
		Severity: Failure,
		Message:  "--{flag} {path}: {error}",
		Remedies: remedies{do("specify a directory that this user can write to")},
	})
	HostDiskLow = declare(Kind{
		Code:     "host-disk-low",
		Severity: Failure,
		Message:  "--{flag} {path}: {free} free, but writes require {required}",
		Remedies: remedies{
			do("free space on that disk or enlarge it"),
			do("in the data directory, delete only what the check set-aside allows"),
		},
	})
	FileSetAside = declare(Kind{
		Code:     "file-set-aside",
		Severity: Note,
		Message:  "a repair, reset, recovery or takeover has left a file",
		Remedies: remedies{do("delete it only when the message allows that (docs/operations.md)")},
	})
	EtcdPeerStopped = declare(Kind{
		Code:     "etcd-peer-stopped",
		Severity: Failure,
		Message:  "{member} ({url}): connection refused",
		Remedies: remedies{
			do("start that member if it is stopped, because the takeover may have to wait for it"),
			do("remove it only if it is permanently lost"),
		},
	})
	TakeoverBlocked = declare(Kind{
		Code:     "takeover-blocked",
		Severity: Failure,
		Message:  "the version, settings, directory or data of this etcd would stop the takeover",
		Remedies: remedies{asReported},
	})
)
