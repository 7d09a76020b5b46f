//go:build linux

package robustness

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// pinToRevisions gives each write without a response the revision that it has in the log, and removes
// repetitions that the log lacks. After a stall, dozens of them commit at once, and the search would try every
// subset. The model allows any outcome for them, so this never makes an invalid history valid.
func pinToRevisions(reports []report.ClientReport, log []model.EtcdRequest) {
	unclaimed := revisionsByWrite(log)
	var unknown []*porcupine.Operation
	for op := range (&history{Reports: reports}).operations {
		name := writeName(requestOf(op))
		response := responseOf(op)
		revisions, logged := unclaimed[name]
		switch {
		case !logged:
		case response.Error != "" || response.Persisted:
			unknown = append(unknown, op)
		default:
			if i := slices.Index(revisions, response.Revision); i >= 0 {
				unclaimed[name] = slices.Delete(revisions, i, i+1)
			}
		}
	}

	// Among equal requests, the earliest can stand for any other.
	slices.SortFunc(unknown, func(a, b *porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	for _, op := range unknown {
		name := writeName(requestOf(op))
		if len(unclaimed[name]) == 0 {
			op.Output = nil // marks the operation for removal below
			continue
		}
		op.Output = model.MaybeEtcdResponse{Persisted: true, PersistedRevision: unclaimed[name][0]}
		op.Return = math.MaxInt64
		unclaimed[name] = unclaimed[name][1:]
	}

	for i, r := range reports {
		reports[i].KeyValue = slices.DeleteFunc(r.KeyValue, func(op porcupine.Operation) bool { return op.Output == nil })
	}
}

// revisionsByWrite returns the revision after each write in the log, by writeName. That includes writes
// that changed nothing: etcd's validator derives wrong times from a logged delete that no client has sent.
func revisionsByWrite(log []model.EtcdRequest) map[string][]int64 {
	byName := map[string][]int64{}
	state, _ := model.NewReplay(log).StateForRevision(1)
	for _, request := range log {
		state, _ = state.Step(request)
		if name := writeName(request); name != "" {
			byName[name] = append(byName[name], state.Revision)
		}
	}
	return byName
}

// writeName is equal for equal writes to keys, and empty for other requests.
func writeName(request model.EtcdRequest) string {
	if request.Type != model.Txn {
		return ""
	}
	if puts := putsOf(request); len(puts) > 0 {
		return fmt.Sprint("put ", puts)
	}
	return signature(request)
}
