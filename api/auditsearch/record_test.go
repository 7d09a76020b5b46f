package auditsearch

import "testing"

func TestMatch_byOutcome(t *testing.T) {
	const (
		ok       = `"decision":"allowed",`
		timedOut = `"decision":"failed","code":"DeadlineExceeded",`
		repeated = ok + `"rpc":"PKI/Evict","dry_run":false,"already_evicted":true,`
	)
	changes := query{Kinds: Kinds}
	access := query{Kinds: []string{Access}}
	cluster := query{Kinds: []string{Cluster}}
	denials := query{Kinds: Kinds, Decision: "denied"}

	for _, c := range []struct {
		query        query
		fields, want string
	}{
		{cluster, ok + `"rpc":"PKI/Evict","dry_run":false`, "yes"},
		{changes, ok + `"rpc":"PKI/Evict","dry_run":true`, "no"},
		{changes, timedOut + `"rpc":"PKI/Evict","dry_run":true`, "no"},
		{changes, timedOut + `"rpc":"PKI/Evict","dry_run":false`, "uncertain"},
		{changes, repeated + `"revoked":0`, "no"},
		{cluster, repeated + `"revoked":1`, "no"},
		{access, repeated + `"revoked":1`, "yes"},

		{access, ok + `"rpc":"PKI/RetireCA","dry_run":false`, "yes"},
		{changes, ok + `"rpc":"PKI/RetireCA","dry_run":true`, "no"},
		{changes, timedOut + `"rpc":"PKI/RetireCA"`, "uncertain"},

		// Records of version 0.6.0.
		{changes, ok + `"rpc":"PKI/Evict"`, "uncertain"},
		{changes, ok + `"rpc":"PKI/RetireCA"`, "uncertain"},

		{denials, `"decision":"denied","rpc":"PKI/Evict","dry_run":true`, "yes"},
		{denials, `"decision":"denied","rpc":"Access/Apply","steps_recorded":true`, "yes"},

		// Records that no RPC has caused.
		{access, ok + `"rpc":"conclave-join/1"`, "yes"},
		{cluster, ok + `"rpc":"/conclave.Member/Repair"`, "yes"},
	} {
		if got := matchOf(t, c.query, c.fields); got != c.want {
			t.Errorf("%v, %s: %s, want %s", c.query.Kinds, c.fields, got, c.want)
		}
	}
}
