package doctor

import "context"

// Takeover is the part of a Host for a data directory that belongs to an etcd, which a start would take over. Its
// checks run even if the settings are invalid, so that one run lists everything that would stop the switch.
type Takeover interface {
	// TakesOver reports whether the data directory belongs to an etcd. The other methods apply only then.
	TakesOver() bool
	// InvalidSettings returns all the errors of which Settings returns the first.
	InvalidSettings() []error
	// EtcdVersions checks that the data of each member can be converted.
	EtcdVersions(context.Context) Finding
	// EtcdSettings compares the settings with the state of the etcd.
	EtcdSettings(context.Context) Finding
	// EtcdDirectory checks that etcd's files can be copied and set aside.
	EtcdDirectory(context.Context) Finding
	// EtcdData checks the database and the log.
	EtcdData(context.Context) Finding
}

// takeoverChecks returns the checks of a Takeover.
func takeoverChecks(etcd Takeover) []Check {
	hostCheck := func(check func(context.Context) Finding) func(context.Context, Host) Finding {
		return func(ctx context.Context, _ Host) Finding { return check(ctx) }
	}
	const group = "takeover"
	return []Check{
		{Name: "etcd-versions", Group: group, Readers: Command, Host: withAnswers(hostCheck(etcd.EtcdVersions))},
		{Name: "etcd-settings", Group: group, Readers: Command, Host: withPeers(hostCheck(etcd.EtcdSettings))},
		{Name: "etcd-directory", Group: group, Readers: Command, Host: hostCheck(etcd.EtcdDirectory)},
		{Name: "etcd-data", Group: group, Readers: Command, Host: hostCheck(etcd.EtcdData)},
	}
}

// checksFor returns All. For an etcd, which sends no reports, takeoverChecks replace the checks that need them.
func checksFor(h Host) (checks []Check) {
	if h == nil || !h.TakesOver() {
		return All()
	}
	for _, c := range All() {
		if c.Members == nil || c.First {
			checks = append(checks, c)
		}
	}
	return append(checks, takeoverChecks(h)...)
}
