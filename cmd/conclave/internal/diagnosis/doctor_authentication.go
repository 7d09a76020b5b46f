package diagnosis

import (
	"github.com/conclave-kv/conclave/doctor"
	"github.com/conclave-kv/conclave/internal/health"
	"github.com/conclave-kv/conclave/internal/pb/conclavepb"
)

// checkAuthentication warns if authentication is disabled. It applies only to a cluster with the built-in CA, where a
// client can issue certificates. It is not among doctor.All, because status and the console show the setting themselves.
func checkAuthentication(reports []doctor.Member) (r doctor.Result, applies bool) {
	var latest *conclavepb.RaftReport
	for _, m := range reports {
		if m.Raft.GetReady() && m.Raft.GetAppliedIndex() >= latest.GetAppliedIndex() {
			latest = m.Raft
		}
	}

	r = doctor.Result{Check: "authentication", Group: doctor.Clients, State: doctor.OK}
	if latest.GetAuthDisabled() {
		r.Add(health.CAWithoutAuthentication.New(nil))
	}
	return r, latest.GetCas().GetBuiltIn()
}
