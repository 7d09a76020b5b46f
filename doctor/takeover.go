package doctor

import (
	"context"

	"github.com/conclave-kv/conclave/internal/base/extension"
)

// etcdHost is a Host whose data directory may belong to an etcd, which a start would take over.
type etcdHost = extension.EtcdHost[Finding]

// asEtcd returns the host if a start would take over an etcd, and otherwise nil.
func asEtcd(h Host) etcdHost {
	if etcd, ok := h.(etcdHost); ok && etcd.TakesOver() {
		return etcd
	}
	return nil
}

// takeoverChecks returns the checks of an etcdHost.
func takeoverChecks(etcd etcdHost) []Check {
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
	etcd := asEtcd(h)
	if etcd == nil {
		return All()
	}
	for _, c := range All() {
		if c.Members == nil || c.First {
			checks = append(checks, c)
		}
	}
	return append(checks, takeoverChecks(etcd)...)
}
